//! Voided entries and preflight compilation.

use std::time::{Duration, Instant};

use quorumlite_base::env::threads::processor_time;
use quorumlite_base::error::ErrorKind;

use super::state_support::*;
use crate::apply::entry::{Entry, EntryKind};

const BAD: u128 = 7 << 64;

/// A table, a command that is voided, one that is not, and the decision.
fn log() -> Vec<Entry> {
    vec![
        entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(v)"])]),
        entry(
            2,
            vec![
                command(BAD, 1, 0, &["INSERT INTO t VALUES (1)"]),
                command(BAD, 2, 0, &["INSERT INTO t VALUES (2)"]),
            ],
        ),
        entry(3, vec![command(1, 2, 0, &["INSERT INTO t VALUES (3)"])]),
        Entry { position: at(4), kind: EntryKind::Void { index: 2, lacked_space: false } },
    ]
}

#[test]
fn voiding_is_independent_of_batching_and_restarts() {
    let mut together = Replica::new();
    together.writer.void(2);
    let results = together.writer.apply(log()).unwrap();
    assert_eq!(results[1].len(), 2);
    for result in &results[1] {
        assert_eq!(code(result), "COMMAND_VOIDED");
        assert_eq!(result.as_ref().unwrap_err().kind(), ErrorKind::Sql);
    }
    let mut one_by_one = Replica::new();
    for entry in log() {
        one_by_one.writer.void(2);
        one_by_one.apply(entry);
        one_by_one = one_by_one.reopen();
    }
    assert_eq!(together.state(), one_by_one.state());
    assert_eq!(together.count("t"), 1);
    assert_eq!(one_by_one.writer.applied().voided, [2]);
    together.check_memory();
    // Voiding the same entry twice is harmless.
    one_by_one.writer.void(2);
    one_by_one
        .apply(Entry { position: at(5), kind: EntryKind::Void { index: 2, lacked_space: false } });
}

#[test]
fn retrying_a_voided_command_gives_the_same_result() {
    let mut replica = Replica::new();
    replica.writer.void(2);
    replica.writer.apply(log()).unwrap();
    let mut replica = replica.reopen();
    let again = replica.apply(entry(5, vec![command(BAD, 2, 0, &["INSERT INTO t VALUES (2)"])]));
    assert_eq!(code(&again[0]), "COMMAND_VOIDED");
    assert_eq!(replica.count("t"), 1);
    // A new request ID makes it a different write.
    replica.apply(entry(6, vec![command(BAD, 3, 0, &["INSERT INTO t VALUES (2)"])]));
    assert_eq!(replica.count("t"), 2);
}

#[test]
fn a_replica_that_applied_a_voided_entry_reports_damage() {
    let mut replica = Replica::new();
    let error = replica.writer.apply(log()).unwrap_err();
    assert_eq!(error.code(), "CORRUPTION_VOIDED");
    assert_eq!(error.kind(), ErrorKind::Corruption);
    assert!(replica.db.health().get().damage.is_some() && replica.db.failure().is_none());
    // This does not count towards a halt: every restart fails the same way.
    for _ in 0..3 {
        replica = replica.reopen();
        assert_eq!(replica.db.halted(), None);
        let from = replica.writer.applied().index() as usize;
        let error = replica.writer.apply(log().split_off(from)).unwrap_err();
        assert_eq!(error.code(), "CORRUPTION_VOIDED");
    }
}

fn preflight(replica: &Replica, sql: &[&str]) -> quorumlite_base::error::Result<()> {
    let texts = replica.db.preflight().unknown_texts(sql.iter().copied());
    replica.db.preflight().check(&texts, Instant::now() + Duration::from_secs(60), || ())
}

#[test]
fn a_text_is_compiled_once_until_the_schema_changes() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE TABLE t(v)"]).unwrap();
    let unknown =
        |replica: &Replica, sql| replica.db.preflight().unknown_texts([sql, sql].into_iter()).len();
    let sql = "INSERT INTO t VALUES (?)";
    assert_eq!(unknown(&replica, sql), 1);
    preflight(&replica, &[sql]).unwrap();
    assert_eq!(unknown(&replica, sql), 0);
    replica.execute(&["CREATE VIEW v AS SELECT 1"]).unwrap();
    assert_eq!(unknown(&replica, sql), 1);
    // Invalid SQL and statements with compile-time effects are left to the replicas.
    preflight(&replica, &["INSERT INTO nowhere VALUES (1)", "not SQL", "SELECT", ""]).unwrap();
    assert_eq!(unknown(&replica, "PRAGMA soft_heap_limit(1)"), 0);
    assert_eq!(unknown(&replica, "EXPLAIN PRAGMA soft_heap_limit(1)"), 0);
}

/// Creates `views` views, each joining its predecessor with itself.
fn doubling_views(replica: &mut Replica, views: usize) {
    replica.execute(&["CREATE TABLE t(a)"]).unwrap();
    replica.execute(&["CREATE VIEW v0 AS SELECT a FROM t"]).unwrap();
    for n in 0..views {
        let sql = format!("CREATE VIEW v{} AS SELECT x.a FROM v{n} x, v{n} y", n + 1);
        replica.execute(&[&sql]).unwrap();
    }
}

/// Each view joins its predecessor with itself.
#[test]
fn preflight_refuses_slow_compilations() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE TABLE t(a)"]).unwrap();
    replica.execute(&["CREATE VIEW v0 AS SELECT a FROM t"]).unwrap();
    for n in 0..14 {
        let sql = format!("CREATE VIEW v{} AS SELECT x.a FROM v{n} x, v{n} y", n + 1);
        preflight(&replica, &[&sql]).unwrap();
        replica.execute(&[&sql]).unwrap();
    }
    preflight(&replica, &["INSERT INTO t SELECT a FROM v3"]).unwrap();
    // The limit is on CPU time. Elapsed time also depends on the load of the machine.
    let begun = processor_time();
    let error = preflight(&replica, &["INSERT INTO t SELECT a FROM v14"]).unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Sql, "SQL_TOO_COMPLEX"));
    let took = processor_time() - begun;
    assert!(took < Duration::from_secs(10), "{took:?}");
}

/// Each schema change forces later statements to be recompiled.
#[test]
fn total_compile_time_is_limited() {
    let mut replica = Replica::new();
    doubling_views(&mut replica, 5);
    let (long, same) = ("INSERT INTO t SELECT a FROM v5", "INSERT INTO t VALUES (1)");
    let change = "CREATE TABLE IF NOT EXISTS t(a)";
    preflight(&replica, &[long, same, change]).unwrap();
    let check = |texts: [&'static str; 2]| {
        replica.db.preflight().check_total_time(texts.into_iter().cycle().take(200_000))
    };
    check([long, same]).unwrap();
    assert_eq!(check([long, change]).unwrap_err().code(), "SQL_TOO_COMPLEX");
}

/// Contention never lets a statement skip the preflight.
#[test]
fn preflight_is_never_skipped() {
    let mut replica = Replica::new();
    doubling_views(&mut replica, 14);
    let db = &replica.db;
    std::thread::scope(|scope| {
        let one = |n: usize| {
            let sql = format!("INSERT INTO t SELECT a + {n} FROM v14");
            let texts = db.preflight().unknown_texts([&*sql].into_iter());
            db.preflight().check(&texts, Instant::now() + Duration::from_secs(300), || ())
        };
        let all: Vec<_> = (0..5).map(|n| scope.spawn(move || one(n))).collect();
        for compiled in all {
            assert_eq!(compiled.join().unwrap().unwrap_err().code(), "SQL_TOO_COMPLEX");
        }
    });
    // An expired deadline does not skip it either.
    let texts = db.preflight().unknown_texts(["INSERT INTO t VALUES (1)"].into_iter());
    let error = db.preflight().check(&texts, Instant::now(), || ()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
}
