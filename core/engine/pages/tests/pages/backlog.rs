//! A file that has missed commits catches up in little space, and is not taken for a current one.

use quorumlite_pages::proto::{Change, State};
use quorumlite_pages::store::{Difference, Entry, LogIndexes, Store};
use quorumlite_pages::{ChangeEncoder, MAIN, Pages, Writer};

use crate::history::Image;
use crate::transfers;

#[test]
fn the_wal_does_not_hold_every_version_of_every_page() {
    let (store, _dir) = transfers::open();
    let (mut reader, mut base) = store.snapshot(MAIN).unwrap().unwrap();
    let mut image = Image::of(&mut reader).unwrap();
    drop(reader);

    // Each commit changes one byte in each of 1,000 pages, which makes 80 MiB of frames in all.
    let mut entries: Vec<Entry> = Vec::new();
    for index in (store.applied() + 1..).take(20) {
        let mut next = image.clone();
        for page in next.bytes.chunks_mut(4096).skip(3) {
            page[99] = index as u8;
        }
        let encoder = ChangeEncoder { database: MAIN, base, shape: base.shape() };
        let read = |number, page: &mut [u8]| Ok(next.read(number, page)?);
        let change: Change =
            encoder.encode(Some(&mut image), 1..=base.page_count, read, |_| panic!()).unwrap();
        base = change.result();
        image = next;
        entries.push((index, vec![change]));
    }
    store.apply(&entries, entries.last().unwrap().0);

    let paths = store.places().paths(MAIN);
    let wal_bytes = paths.database.with_extension("db-wal").metadata().unwrap().len();
    assert!(wal_bytes < 20 << 20, "{wal_bytes}");
    store.close();
    assert!(Image::of(&mut Writer::open(&paths, None).unwrap()).unwrap() == image);
}

#[test]
fn after_a_restart_a_file_that_lacks_commits_is_never_taken_for_the_applications_change() {
    let (store, _dir) = transfers::open();
    let places = store.places().clone();
    let base = store.state(MAIN);
    store.close();
    drop(store);

    // The log has one more commit, which cannot be applied to the file.
    let index = base.index + 1;
    let missed = State { version: 7, checksum: 7, index, ..base };
    let indexes = LogIndexes { purged: base.index, applied: index, logged: index };
    let catalog = vec![(MAIN.to_owned(), missed)];
    let store = Store::open(places, catalog, indexes, Box::new(|_| Ok(Vec::new()))).unwrap();
    store.watcher().find_suspects(std::time::Duration::ZERO, true);

    // The checkpoint of an interrupted replay changes the time, too.
    let file = std::fs::File::options().write(true).open(store.places().paths(MAIN).database);
    file.unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    store.inspect(MAIN).unwrap_err();
    assert_eq!(store.watcher().examine(MAIN).unwrap().difference, Difference::Damaged);
}
