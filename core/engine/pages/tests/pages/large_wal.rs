//! When a store tells writers to pause for readers.

use std::time::Duration;

use quorumlite_pages::MAIN;

use crate::transfers::{fill, open, write};

#[test]
fn a_pause_ends_as_soon_as_the_readers_have() {
    let (store, _dir) = open();
    let reader = store.snapshot(MAIN).unwrap();
    write(&store, 17);
    assert!(store.wals().rewind_or_pause(MAIN).unwrap());
    drop(reader);
    assert!(!store.wals().rewind_or_pause(MAIN).unwrap());
    store.sync();
    assert_eq!(store.wals().bytes(), 0);
}

#[test]
fn a_reader_that_never_ends_causes_ever_fewer_pauses() {
    let (store, _dir) = open();
    assert!(store.wals().checkpoint(MAIN, true).unwrap());
    let _reader = store.snapshot(MAIN).unwrap();
    let mut paused_at = Vec::new();
    for mebibytes in 1..=35 {
        fill(&store, 3..259, mebibytes);
        while store.wals().rewind_or_pause(MAIN).unwrap() {
            paused_at.push(mebibytes);
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    paused_at.dedup();
    assert_eq!(paused_at, [16, 24]);
}
