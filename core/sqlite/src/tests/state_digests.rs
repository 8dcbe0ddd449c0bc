//! Result digests, and how a replica checks its results against them.

use std::collections::BTreeSet;

use quorumlite_base::env::park_until;

use super::state_support::*;
use crate::{DigestSource, Engine, Entry, EntryKind, MAINTENANCE_FEATURE_VERSION};

pub(super) fn activate(index: u64, id: u64) -> Entry {
    let engine = Engine { id, release: "an earlier release".to_owned() };
    let kind = EntryKind::Engine { feature_version: MAINTENANCE_FEATURE_VERSION, engine };
    Entry { position: at(index), kind }
}

fn write(index: u64, sql: &[&str]) -> Entry {
    entry(index, vec![command(1, index, 0, sql)])
}

/// A replica with the active engine 1, which applied `commands` from index 2 on.
fn after(commands: &[&[&str]]) -> Replica {
    let mut replica = Replica::new();
    replica.apply(activate(1, 1));
    for (index, sql) in (2..).zip(commands) {
        replica.apply(write(index, sql));
    }
    replica
}

fn digest_of(sql: &[&str]) -> u64 {
    after(&[sql]).db.digest_at(2).unwrap()
}

/// Archives store digests, so the function must never change.
#[test]
fn the_digest_is_fixed_and_omits_names_and_messages() {
    for sql in ["SELECT 7, '123456789'", "SELECT 7 AS a, '123456789' AS b"] {
        assert_eq!(digest_of(&[sql]), 0x5e2f_4b4d_14f0_d0f9);
    }
    assert_eq!(digest_of(&["SELECT * FROM a"]), digest_of(&["SELECT * FROM b"]));
}

#[test]
fn the_digest_covers_values_counts_rowids_and_error_codes() {
    let statements = [
        "SELECT 1",
        "SELECT 1.0",
        "SELECT '1'",
        "SELECT x'31'",
        "INSERT INTO t VALUES (1)",
        "INSERT INTO t VALUES (2)",
        "INSERT INTO t VALUES (1), (2)",
        "INSERT INTO t VALUES (1), (1)",
        "INSERT INTO missing VALUES (1)",
    ];
    let digests = statements.map(|sql| digest_of(&["CREATE TABLE t(id INTEGER PRIMARY KEY)", sql]));
    assert_eq!(BTreeSet::from(digests).len(), statements.len());
}

#[test]
fn a_duplicate_keeps_the_digest_and_a_restart_keeps_only_the_last() {
    let mut replica = after(&[&["SELECT 1"]]);
    let digest = replica.db.digest_at(2).unwrap();
    replica.apply(Entry { position: at(3), ..write(2, &["SELECT 1"]) });
    let replica = replica.reopen();
    assert_eq!([2, 3, 4].map(|index| replica.db.digest_at(index)), [None, Some(digest), None]);
}

#[test]
fn an_unexpected_digest_rolls_back_and_reports_damage() {
    let mut replica = after(&[]);
    replica.writer.expect(2, digest_of(&["CREATE TABLE t(v)", "SELECT 1"]));
    let entry = write(2, &["CREATE TABLE t(v)", "SELECT 2"]);
    let error = replica.writer.apply(vec![entry]).unwrap_err();
    assert_eq!((error.code(), error.index()), ("CORRUPTION_DIGEST", Some(2)));
    assert!(replica.db.health().get().damage.unwrap().contains("an earlier release"));
    assert_eq!(replica.reopen().db.applied_index(), 1);
}

#[test]
fn a_foreign_replica_commits_only_entries_whose_digest_it_has() {
    let mut replica = after(&[]);
    let (db, writer) = (&replica.db, &mut replica.writer);
    db.reference().send_modify(|reference| reference.source = DigestSource::Running);
    let digest = digest_of(&["SELECT 1"]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut reference = db.reference().subscribe();
            drop(park_until(reference.wait_for(|r| r.wanted == 2), None, || false));
            db.reference().send_modify(|reference| reference.supplied.push((2, digest)));
            drop(park_until(reference.wait_for(|r| r.wanted == 3), None, || false));
            db.stop_digests();
        });
        _ = writer.apply(vec![write(2, &["SELECT 1"]), write(3, &["SELECT 1"])]);
    });
    assert_eq!(db.applied_index(), 2);
    assert!(db.awaits_digest() && db.health().get().is_paused() && db.failure().is_none());
}
