//! Outboxes: every order of arrival gives each write one outcome.

use super::state_support::*;
use crate::apply::command::Command;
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
