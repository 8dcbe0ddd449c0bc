//! Copies of a database for other stores and for backups.

use quorumlite_base::error::Error;
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_pages::store::{Examined, LogIndexes, Restoration, Store};
use quorumlite_pages::{ChangeEncoder, MAIN, Places};
use tempfile::TempDir;

use crate::history::Image;

/// A store whose database needs several requests.
pub fn open() -> (Store, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::load(dir.path()).unwrap();
    let sql = "PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT zeroblob(4 << 20)";
    rusqlite::Connection::open(places.paths(MAIN).database).unwrap().execute_batch(sql).unwrap();
    let store = open_empty(&dir);
    let file = Examined::at(&places.paths(MAIN).database);
    let commit = |change| {
        let index = store.applied() + 1;
        store.apply(&[(index, vec![change])], index);
        Ok(())
    };
    store.adoption().adopt(MAIN, file, |_| Ok(true), commit).unwrap();
    (store, dir)
}

fn open_empty(dir: &TempDir) -> Store {
    let places = Places::load(dir.path()).unwrap();
    Store::open(places, Vec::new(), LogIndexes::default(), Box::new(|_| Ok(Vec::new()))).unwrap()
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
    let request = FetchRequest { database: MAIN.to_owned(), ..Default::default() };
    store.transfers().serve(&request, device).unwrap()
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
fn members_that_join_together_do_not_end_each_others_snapshots() {
    const MEMBERS: usize = 4;
    const DATABASES_AT_ONCE: usize = 16;
    let (store, _dir) = open();
    let begun: Vec<_> = (0..MEMBERS * DATABASES_AT_ONCE).map(|_| begin(&store, None)).collect();
    for response in &begun {
        assert!(continues(&store, response, None));
    }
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

/// A store with 3 MiB of pages that are not zeros, which a source must send.
fn open_with_data() -> (Store, TempDir) {
    let (store, dir) = open();
    for first in [3, 259, 515] {
        fill(&store, first..first + 256, 7);
    }
    (store, dir)
}

fn image_of(store: &Store) -> Image {
    let (mut reader, _) = store.snapshot(MAIN).unwrap().unwrap();
    Image::of(&mut reader).unwrap()
}

#[test]
fn a_resumed_transfer_does_not_fetch_its_pages_again() {
    let (source, _source_dir) = open_with_data();
    let dir = tempfile::tempdir().unwrap();
    let receiver = open_empty(&dir);
    let mut received = Vec::new();
    let mut fetch = |mut requests_left: u32| {
        receiver.transfers().fetch_resumably(MAIN, 0, |request| {
            requests_left = requests_left.checked_sub(1).ok_or_else(Error::closed)?;
            let response = source.transfers().serve(&request, None)?;
            received.extend_from_slice(&response.numbers);
            Ok(response)
        })
    };
    fetch(2).unwrap_err();
    fetch(u32::MAX).unwrap();

    assert!(received.is_sorted_by(|earlier, later| earlier < later), "{received:?}");
    receiver.reset(source.catalog(), source.applied());
    assert!(image_of(&receiver) == image_of(&source));
}

#[test]
fn an_export_restores_the_same_pages_and_a_truncated_or_foreign_one_is_refused() {
    let (source, _source_dir) = open_with_data();
    source.sync();
    let mut stream = Vec::new();
    let write = |bytes: &[u8]| {
        stream.extend_from_slice(bytes);
        Ok(())
    };
    let applied = source.export(write, Ok).unwrap();

    let dir = tempfile::tempdir().unwrap();
    Restoration::import(dir.path(), &mut &stream[..]).unwrap().finish().unwrap();
    let places = Places::load(dir.path()).unwrap();
    let log = LogIndexes { purged: applied, applied, logged: applied };
    let restored = Store::open(places, source.catalog(), log, Box::new(|_| unreachable!()));
    assert!(image_of(&restored.unwrap()) == image_of(&source));

    let dir = tempfile::tempdir().unwrap();
    let truncated = Restoration::import(dir.path(), &mut &stream[..stream.len() - 1]);
    assert!(truncated.is_err_and(|error| error.message().contains("the backup cannot be read")));

    stream[0] ^= 1;
    let foreign = Restoration::import(dir.path(), &mut &stream[..]);
    assert!(foreign.is_err_and(|error| error.message().contains("an unknown format")));
}
