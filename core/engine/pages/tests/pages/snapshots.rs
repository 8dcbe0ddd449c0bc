//! Snapshots of this crate's readers and of real SQLite, while commits and checkpoints go on.

use std::sync::atomic::{AtomicBool, Ordering};

use fastrand::Rng;
use quorumlite_pages::{Error, Reader};

use crate::history::Replay;
use crate::history::{History, connect, paths, rows};

#[test]
fn snapshots_keep_their_content_through_commits_and_checkpoints() {
    for (seed, page_size) in [(1, 512), (2, 1024), (3, 4096), (4, 65_536)] {
        let mut random = Rng::with_seed(seed);
        let dir = tempfile::tempdir().unwrap();
        let history = History::generate(seed, page_size, 12);
        let paths = paths(dir.path());
        let mut writer = history.create(&paths, 0);
        let first = Reader::open(&paths).unwrap();
        // There are more snapshots than read marks. Each has its index while it lasts.
        let mut readers: Vec<_> = (0..4).map(|_| (first.try_clone().unwrap(), None)).collect();
        let mut connections: Vec<_> = (0..2).map(|_| (connect(&paths), None)).collect();
        let mut index = 0;
        let mut restarts = 0;
        for _ in 0..if page_size > 4096 { 150 } else { 1500 } {
            match random.u8(..9) {
                0 | 1 => {
                    let last = index + random.u64(1..4);
                    let before = writer.wal_bytes();
                    writer.apply(&history.commits(index + 1..=last)).unwrap();
                    restarts += usize::from(writer.wal_bytes() <= before);
                    index = last;
                }
                2 => _ = writer.checkpoint().unwrap(),
                3 => _ = writer.truncate_wal().unwrap(),
                4 => {
                    if let (reader, Some(began)) = &mut readers[random.usize(..4)] {
                        if reader.advance(|_, _| random.bool()).unwrap() {
                            *began = index;
                        }
                        reader.renew_mark().unwrap();
                    }
                }
                5..8 => {
                    for (reader, began) in readers.iter_mut().filter(|_| random.bool()) {
                        began.take().inspect(|began| history.check(reader, *began));
                        reader.end().unwrap();
                    }
                    let (reader, began) = &mut readers[random.usize(..4)];
                    if random.bool() {
                        assert_eq!(reader.begin().unwrap(), history.position(index));
                        *began = Some(index);
                    }
                }
                _ => match &mut connections[random.usize(..2)] {
                    (connection, began @ Some(_)) => {
                        // Without its cache, SQLite must find the old pages in the files.
                        connection.release_memory().unwrap();
                        assert_eq!(rows(connection), history.rows(began.take().unwrap()));
                        connection.execute_batch("COMMIT").unwrap();
                    }
                    (connection, began) => {
                        assert_eq!(rows(connection), history.rows(index));
                        if random.bool() {
                            connection.execute_batch("BEGIN; SELECT * FROM sqlite_master").unwrap();
                            *began = Some(index);
                        }
                    }
                },
            }
        }
        assert!(restarts > 0 || page_size > 4096, "the WAL never started again");
    }
}

#[test]
fn readers_in_other_threads_see_only_whole_commits_in_order() {
    let history = History::generate(5, 512, 20);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let is_done = AtomicBool::new(false);
    let mut writer = history.create(&paths, 0);
    std::thread::scope(|threads| {
        for _ in 0..3 {
            threads.spawn(|| {
                let mut reader = Reader::open(&paths).unwrap();
                let mut last = 0;
                while !is_done.load(Ordering::Relaxed) {
                    let index = reader.begin().unwrap().index;
                    assert!(index >= std::mem::replace(&mut last, index));
                    history.check(&mut reader, index);
                    reader.end().unwrap();
                    read_without_mark(&history, &mut reader, index);
                }
            });
        }
        let written = (1..=1500).try_for_each(|index| {
            history.advance(&mut writer, index)?;
            if index % 5 == 0 { writer.checkpoint().map(drop) } else { Ok(()) }
        });
        is_done.store(true, Ordering::Relaxed);
        written.unwrap();
    });
}

/// Returns how many pages of the commit `index` could be read.
fn read_without_mark(history: &History, reader: &mut Reader, index: u64) -> usize {
    let mut count = 0;
    for (number, expected) in history.image(index).pages() {
        let mut page = vec![0; expected.len()];
        if reader.read_if_unchanged(number, &mut page) {
            assert!(page == expected, "the page {number} of {index} differs");
            count += 1;
        }
    }
    count
}

#[test]
fn pages_need_no_read_mark_until_the_wal_changes() {
    let history = History::generate(6, 512, 6);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let mut writer = history.create(&paths, 2);
    let mut reader = Reader::open(&paths).unwrap();
    let all = history.image(2).pages().count();
    reader.begin().and_then(|_| reader.end()).unwrap();
    assert_eq!(read_without_mark(&history, &mut reader, 2), all);
    assert!(writer.checkpoint().unwrap());
    assert_eq!(read_without_mark(&history, &mut reader, 2), all);
    assert!(writer.truncate_wal().unwrap());
    assert_eq!(read_without_mark(&history, &mut reader, 2), 0);

    reader.begin().and_then(|_| reader.end()).unwrap();
    history.advance(&mut writer, 6).unwrap();
    // The file and its checksums now agree on pages that the snapshot must not show.
    assert!(writer.checkpoint().unwrap());
    assert_eq!(read_without_mark(&history, &mut reader, 2), 0);
}

#[test]
fn a_snapshot_delays_the_checkpoint_but_no_commit() {
    let history = History::generate(6, 512, 6);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let mut writer = history.create(&paths, 2);
    let mut reader = Reader::open(&paths).unwrap();
    reader.begin().unwrap();
    history.advance(&mut writer, 6).unwrap();
    assert!(!writer.truncate_wal().unwrap());
    history.check(&mut reader, 2);
    reader.end().unwrap();
    assert!(writer.truncate_wal().unwrap());
    assert!(std::fs::read(&paths.database).unwrap() == history.image(6).bytes);
}

#[test]
fn a_reader_needs_the_writer_only_to_open() {
    let history = History::generate(7, 512, 4);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    drop(history.create(&paths, 2));
    assert!(matches!(Reader::open(&paths), Err(Error::NotOpen)));
    let writer = quorumlite_pages::Writer::open(&paths, None).unwrap();
    let mut reader = Reader::open(&paths).unwrap();
    assert!(writer.close().unwrap());
    assert_eq!(reader.begin().unwrap(), history.position(2));
    let mut writer = quorumlite_pages::Writer::open(&paths, None).unwrap();
    history.advance(&mut writer, 4).unwrap();
    history.check(&mut reader, 2);
    assert_eq!(reader.begin().unwrap(), history.position(4));
    history.check(&mut reader, 4);
    drop(reader);
    assert!(writer.close().unwrap());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2, "the WAL and its index are gone");
}
