//! The records of feeds, from their commit to their acknowledgement.

use quorumlite_base::changes::FeedOptions;

use super::locks::claim;
use super::*;
use crate::feeds::{self, FeedState, lock_name};
use crate::proto::{FeedRecords, RecordPart, RecordsEnd};

fn create(r: &mut Replica, feed: u64, options: &FeedOptions) -> CommandResult {
    let action = Some(feeds::create("f", r.name, options, "cluster").unwrap());
    let records = Some(FeedRecords { feed, parts: Vec::new(), end: Some(RecordsEnd::default()) });
    r.command_with(Command { action, records, ..Command::default() })
}

fn with_feed() -> Replica {
    let mut r = Replica::new();
    create(&mut r, 1, &FeedOptions::default()).unwrap();
    r
}

/// A whole record of a commit of its own, which counts 100 bytes.
fn record(number: u64, changes: &[u8]) -> RecordPart {
    let total_bytes = 100 * number;
    let changes = changes.to_vec();
    RecordPart { number, first: number, total_bytes, is_last: true, changes, ..Default::default() }
}

fn end(number: u64) -> RecordsEnd {
    RecordsEnd { first: number, last: number, total_bytes: 100 * number, ..Default::default() }
}

fn append(r: &mut Replica, part: RecordPart, end: Option<RecordsEnd>) {
    let records = vec![FeedRecords { feed: state(r).id, parts: vec![part], end }];
    r.commit(Commits { records, ..Commits::default() });
}

fn state(r: &Replica) -> FeedState {
    r.database.watch_feeds().borrow()[0].clone()
}

/// The position, the log index and the changes of each record.
fn read(r: &Replica, max_bytes: usize) -> Vec<(u64, u64, Vec<u8>)> {
    let records = r.database.feed_records("f", 0, max_bytes).unwrap();
    records.into_iter().map(|(commit, changes)| (commit.position, commit.index, changes)).collect()
}

#[test]
fn records_wait_for_their_acknowledgement_and_then_free_their_space() {
    let mut r = with_feed();
    for number in 1..=3 {
        append(&mut r, record(number, &vec![7; 3 << 20]), Some(end(number)));
    }
    r.reopen();
    assert_eq!((read(&r, usize::MAX).len(), read(&r, 1).len(), state(&r).bytes), (3, 1, 300));
    for position in [2, 1] {
        r.command(feeds::acknowledge("f", position, None)).unwrap();
    }
    assert_eq!(code(r.command(feeds::acknowledge("f", 4, None))), "CONFIG_FEED");
    r.reopen();
    assert!(read(&r, usize::MAX) == [(3, 4, vec![7; 3 << 20])] && state(&r).bytes == 100);
    assert!(r.database.file_bytes() < 4 << 20);
}

#[test]
fn the_parts_of_an_unfinished_commit_stay_hidden_and_are_replaced() {
    let mut r = with_feed();
    for abandoned in [true, false] {
        append(&mut r, RecordPart { continues: true, ..record(1, &[u8::from(abandoned)]) }, None);
        r.reopen();
        assert_eq!(read(&r, usize::MAX), []);
    }
    append(
        &mut r,
        RecordPart { part: 1, ..record(1, &[2]) },
        Some(RecordsEnd { was_staged: true, ..end(1) }),
    );
    assert_eq!(read(&r, usize::MAX), [(1, 4, vec![0, 2])]);
}

#[test]
fn only_the_active_consumer_acknowledges() {
    let mut r = with_feed();
    append(&mut r, record(1, b"a"), Some(end(1)));
    let token = r.command(claim(&lock_name("f"), 1).take()).unwrap()[0].index;
    let mut acknowledge = |token| code(r.command(feeds::acknowledge("f", 1, Some(token))));
    assert_eq!([acknowledge(token - 1), acknowledge(token)], ["CONFLICT_FEED", "ok"]);
}

#[test]
fn a_lost_feed_has_no_records_and_its_successor_reuses_no_position() {
    let mut r = with_feed();
    append(&mut r, record(1, b"old"), Some(end(1)));
    append(&mut r, record(2, b"old"), Some(RecordsEnd { is_lost: true, ..end(2) }));
    r.reopen();
    assert_eq!(code(r.database.feed_records("f", 0, 1)), "CONFIG_FEED_LOST");
    assert_eq!(r.database.feeds_of(r.name), []);
    let other = FeedOptions { max_bytes: Some(9), ..FeedOptions::default() };
    assert_eq!(code(create(&mut r, 2, &other)), "CONFIG_EXISTS");
    r.command(feeds::drop("f")).unwrap();
    r.reopen();
    create(&mut r, 2, &other).unwrap();
    append(&mut r, record(1, b"new"), Some(end(1)));
    assert_eq!(read(&r, usize::MAX), [(3, 7, b"new".to_vec())]);
}
