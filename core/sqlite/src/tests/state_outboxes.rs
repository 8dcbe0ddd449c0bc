//! Outboxes: every order of arrival gives each write one outcome.

use super::state_support::*;
use crate::apply::command::Command;
use crate::apply::entry::{Entry, EntryKind};
use crate::state::outboxes::OutboxPosition;

const INSERT: &[&str] = &["INSERT INTO t VALUES (1)"];

/// Applies a write from a new client, and returns its error code or "applied".
fn send(r: &mut Replica, (epoch, previous, sequence): (u128, u64, u64), sql: &[&str]) -> String {
    let index = r.writer.applied().index() + 1;
    let outbox = Some(Box::new(OutboxPosition { device: 0, outbox: 7, epoch, sequence, previous }));
    let command = Command { outbox, ..command(u128::from(index) << 64, 1, 0, sql) };
    let result = r.apply(entry(index, vec![command])).remove(0);
    result.as_ref().map_or_else(|error| error.code(), |_| "applied").to_owned()
}

#[test]
fn a_write_that_missed_the_log_is_neither_skipped_nor_applied_late() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    assert_eq!(send(&mut r, (1, 0, 1), INSERT), "applied");
    assert_eq!(send(&mut r, (1, 2, 3), INSERT), "OUTBOX_ORDER");
    assert_eq!(send(&mut r, (1, 0, 1), &[]), "applied");
    assert_eq!(send(&mut r, (1, 0, 2), &[]), "OUTBOX_REFUSED");
    let mut r = r.reopen();
    assert_eq!(send(&mut r, (1, 1, 2), INSERT), "OUTBOX_REFUSED");
    assert_eq!(send(&mut r, (1, 2, 3), INSERT), "applied");
    assert_eq!(r.count("t"), 2);
}

#[test]
fn a_write_of_an_evicted_epoch_is_reported() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    for epoch in 1..=65 {
        assert_eq!(send(&mut r, (epoch, 0, 1), INSERT), "applied");
    }
    assert_eq!(send(&mut r, (1, 0, 1), INSERT), "OUTBOX_MAYBE_APPLIED");
    assert_eq!(send(&mut r, (2, 0, 1), INSERT), "applied");
    assert_eq!(r.count("t"), 65);
}

#[test]
fn voided_writes_are_rejected_unless_they_only_lacked_space() {
    for (feature_version, lacked_space, meanwhile, afterwards) in [
        (11, true, "OUTBOX_ORDER", "applied"),
        (11, false, "OUTBOX_ORDER", "COMMAND_VOIDED"),
        (10, true, "COMMAND_VOIDED", "COMMAND_VOIDED"),
    ] {
        let mut r = Replica::new();
        r.apply(Entry { position: at(1), kind: EntryKind::FeatureVersion(feature_version) });
        r.execute(&["CREATE TABLE t(a)"]).unwrap();
        assert_eq!(send(&mut r, (1, 0, 8), &[]), "OUTBOX_REFUSED");
        let write = |(slot, sequence): (usize, u64)| {
            let previous = sequence - 1;
            let position = OutboxPosition { device: 0, outbox: 7, epoch: 1, sequence, previous };
            Command { outbox: Some(Box::new(position)), ..command(99, slot as u64 + 1, 0, INSERT) }
        };
        r.writer.void(4);
        let results =
            r.apply(entry(4, [9, 10, 9, 10].into_iter().enumerate().map(write).collect()));
        assert_eq!(results.iter().map(code).collect::<Vec<_>>(), [meanwhile; 4]);
        let mut r = r.reopen();
        assert_eq!(send(&mut r, (1, 0, 9), INSERT), meanwhile);
        r.apply(Entry { position: at(6), kind: EntryKind::Void { index: 4, lacked_space } });
        assert_eq!(send(&mut r, (1, 0, 8), INSERT), "OUTBOX_REFUSED");
        for position in [(1, 8, 9), (1, 9, 10), (1, 9, 10)] {
            assert_eq!(send(&mut r, position, INSERT), afterwards);
        }
        assert_eq!(r.count("t"), if afterwards == "applied" { 2 } else { 0 });
    }
}
