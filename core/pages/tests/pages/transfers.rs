//! The snapshots that a store keeps for other stores.

use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_pages::store::{Examined, LogIndexes, Store};
use quorumlite_pages::{ChangeEncoder, MAIN, Places};
use tempfile::TempDir;

/// A store whose database needs several requests.
pub fn open() -> (Store, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::load(dir.path()).unwrap();
    let sql = "PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT zeroblob(4 << 20)";
    rusqlite::Connection::open(places.paths(MAIN).database).unwrap().execute_batch(sql).unwrap();
    let store =
        Store::open(places, Vec::new(), LogIndexes::default(), Box::new(|_| Ok(Vec::new())))
            .unwrap();
    store
        .adoption()
        .adopt(
            MAIN,
            Examined::at(&store.places().paths(MAIN).database),
            |_| Ok(true),
            |change| {
                let index = store.applied() + 1;
                store.apply(&[(index, vec![change])], index);
                Ok(())
            },
        )
        .unwrap();
    (store, dir)
}

/// Commits this many changes of 1 MiB.
pub fn write(store: &Store, mebibytes: u8) {
    for byte in 1..=mebibytes {
        fill(store, 3..259, byte);
    }
}

/// Commits a change that sets every byte of these pages.
pub fn fill(store: &Store, pages: std::ops::Range<u32>, byte: u8) {
    let (mut reader, base) = store.snapshot(MAIN).unwrap().unwrap();
    let encoder = ChangeEncoder { database: MAIN, base, shape: base.shape() };
    let read = |_, page: &mut [u8]| {
        page.fill(byte);
        Ok(())
    };
    let change = encoder.encode(Some(&mut reader), pages, read, |_| unreachable!("it is small"));
    drop(reader);
    store.apply(&[(base.index + 1, vec![change.unwrap()])], base.index + 1);
    store.wals().limit(MAIN);
}

fn begin(store: &Store, device: Option<u64>) -> FetchResponse {
    store
        .transfers()
        .serve(&FetchRequest { database: MAIN.to_owned(), ..Default::default() }, device)
        .unwrap()
}

fn continues(store: &Store, last: &FetchResponse, device: Option<u64>) -> bool {
    let request = FetchRequest {
        database: MAIN.to_owned(),
        snapshot: last.snapshot,
        first_page: last.next_page,
        ..Default::default()
    };
    store.transfers().serve(&request, device).is_ok()
}

#[test]
fn a_device_can_neither_repeat_pages_nor_end_the_snapshots_of_others() {
    let (store, _dir) = open();
    let repeated = FetchResponse { next_page: 1, ..begin(&store, Some(1)) };
    assert!(!continues(&store, &repeated, Some(1)));
    let [member, other, own] = [None, Some(2), Some(1)].map(|device| begin(&store, device));
    (0..40).for_each(|_| _ = begin(&store, Some(1)));
    assert!(continues(&store, &other, Some(2)) && !continues(&store, &own, Some(1)));
    (3..43).for_each(|device| _ = begin(&store, Some(device)));
    assert!(continues(&store, &member, None));
}

#[test]
fn a_device_holds_back_the_wal_only_up_to_a_limit() {
    let (store, _dir) = open();
    let [early, late] = [(); 2].map(|()| begin(&store, Some(1)));
    write(&store, 20);
    assert!(continues(&store, &early, Some(1)));
    write(&store, 120);
    assert!(!continues(&store, &late, Some(1)));
    assert!(store.wals().checkpoint(MAIN, true).unwrap());
}
