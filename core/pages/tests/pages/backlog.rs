//! A file that has missed many commits catches up in little space.

use quorumlite_pages::proto::Change;
use quorumlite_pages::store::Entry;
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
        next.bytes.chunks_mut(4096).skip(3).for_each(|page| page[99] = index as u8);
        let encoder = ChangeEncoder { database: MAIN, base, shape: base.shape() };
        let read = |number, page: &mut [u8]| Ok(next.read(number, page)?);
        let change: Change =
            encoder.encode(Some(&mut image), 1..=base.page_count, read, |_| panic!()).unwrap();
        (base, image) = (change.result(), next);
        entries.push((index, vec![change]));
    }
    store.apply(&entries, entries.last().unwrap().0);

    let paths = store.places().paths(MAIN);
    let wal_bytes = paths.database.with_extension("db-wal").metadata().unwrap().len();
    assert!(wal_bytes < 20 << 20, "{wal_bytes}");
    store.close();
    assert!(Image::of(&mut Writer::open(&paths, None).unwrap()).unwrap() == image);
}
