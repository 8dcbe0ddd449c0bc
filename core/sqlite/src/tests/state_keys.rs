//! Idempotency keys: their retention depends only on the log.

use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;

use super::state_support::*;
use crate::apply::command::Command;
use crate::apply::step::Step;
use crate::state::dedup::Limits;
use crate::state::keys::{Key, KeyLimits};
use crate::state::record::CommandResult;

const SECOND: i64 = 1_000_000;
const HOUR: i64 = 3600 * SECOND;
const INSERT: &str = "INSERT INTO t(a) VALUES ('x') RETURNING id";

fn replica(keys: i64, bytes: i64) -> Replica {
    let mut r =
        Replica::with_limits(Limits { keys: KeyLimits { keys, bytes }, ..Limits::default() });
    let create = Statement::from("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)");
    let create = Command { statements: [create].into(), ..command(1, 1, 0, &[]) };
    r.apply(timed(1, 0, vec![create])).remove(0).unwrap();
    r
}

/// Applies `sql` with `key` at `time`, from a new client each time.
fn write(r: &mut Replica, time: i64, key: &str, sql: &str) -> CommandResult {
    let index = r.writer.applied().index() + 1;
    let statements = vec![Statement::from(sql)];
    let key = Some(Key::of_write(key, &statements).unwrap());
    let command = Command {
        statements: statements.into(),
        key,
        ..command(u128::from(index) << 64, 1, 0, &[])
    };
    r.apply(timed(index, time, vec![command])).remove(0)
}

#[test]
fn a_repeated_key_returns_the_original_result() {
    let mut r = replica(100, 1 << 20);
    let first = write(&mut r, 1, "k", INSERT).unwrap();
    assert_eq!(first[0].last_insert_rowid, 1);
    write(&mut r, 2, "other", INSERT).unwrap();
    let mut r = r.reopen();
    assert_eq!(write(&mut r, 3, "k", INSERT).unwrap(), first);
    assert_eq!(r.count("t"), 2);

    let other = write(&mut r, 4, "k", "DELETE FROM t").unwrap_err();
    assert_eq!((other.code(), other.index()), ("CONFIG_KEY_REUSED", Some(first[0].index)));
    let named = |names: [&str; 2]| {
        let params = (1..).zip(names).map(|(n, name)| (name.to_string(), Value::Integer(n)));
        let mut params: Vec<_> = params.collect();
        let of = |params: &[_]| {
            let params = Params::Named(params.to_vec());
            Key::of_write("k", &[Statement::new("SELECT :a, :b", params)]).unwrap().request
        };
        let request = of(&params);
        params.reverse();
        assert_eq!(of(&params), request, "order is irrelevant");
        request
    };
    assert_ne!(named(["a", "b"]), named(["b", "a"]));
    assert_eq!(named(["a", "b"]), named([":a", "$b"]));
}

#[test]
fn a_failed_write_leaves_its_key_unused() {
    let mut r = replica(100, 1 << 20);
    let insert = "INSERT INTO u VALUES (1)";
    assert_eq!(code(&write(&mut r, 1, "k", insert)), "SQLITE_ERROR");
    write(&mut r, 1, "create", "CREATE TABLE u(a)").unwrap();
    write(&mut r, 2, "k", insert).unwrap();
    write(&mut r, 3, "k", insert).unwrap();
    assert_eq!(r.count("u"), 1);
}

#[test]
fn oversized_results_are_reported_as_dropped() {
    let mut r = replica(100, 1 << 20);
    let insert = "INSERT INTO t(b) VALUES (zeroblob(9000)) RETURNING b";
    let first = write(&mut r, 1, "k", insert).unwrap();
    let again = write(&mut r, 2, "k", insert).unwrap_err();
    assert_eq!((again.code(), again.index()), ("RESULT_DROPPED", Some(first[0].index)));
    assert_eq!(r.count("t"), 1);
}

#[test]
fn a_key_expires_after_a_day_of_log_time() {
    let mut r = replica(100, 1 << 20);
    write(&mut r, 0, "k", INSERT).unwrap();
    write(&mut r, 24 * HOUR - 1, "next", INSERT).unwrap();
    write(&mut r, 24 * HOUR - 1, "k", INSERT).unwrap();
    assert_eq!(r.count("t"), 2);
    // Inserting a key removes expired ones.
    write(&mut r, 24 * HOUR, "later", INSERT).unwrap();
    write(&mut r, 24 * HOUR, "k", INSERT).unwrap();
    assert_eq!(r.count("t"), 4);
    write(&mut r, 24 * HOUR, "next", INSERT).unwrap();
    assert_eq!(r.count("t"), 4);
}

#[test]
fn the_oldest_keys_are_evicted_after_a_minimum_age() {
    for (keys, bytes) in [(3, 1 << 20), (100, 300)] {
        let mut r = replica(keys, bytes);
        for key in ["a", "b", "c"] {
            write(&mut r, 0, key, INSERT).unwrap();
        }
        if keys > 3 {
            write(&mut r, 0, "d", INSERT).unwrap();
        }
        let young = 600 * SECOND - 1;
        assert_eq!(code(&write(&mut r, young, "new", INSERT)), "BUSY_KEYS");
        write(&mut r, young, "a", INSERT).unwrap();
        let before = r.count("t");
        write(&mut r, young + 1, "new", INSERT).unwrap();
        write(&mut r, young + 1, "new", INSERT).unwrap();
        assert_eq!(r.count("t"), before + 1);
        write(&mut r, young + 1, "a", INSERT).unwrap();
        assert_eq!(r.count("t"), before + 2, "the oldest is gone");
    }
}

#[test]
fn a_transaction_whose_key_has_committed_is_not_applied_again() {
    let mut r = replica(100, 1 << 20);
    let mut transaction = |sql: &str| {
        let index = r.writer.applied().index() + 1;
        let command = Command {
            steps: vec![Step::default()],
            key: Some(Key::of_transaction("k").unwrap()),
            ..command(u128::from(index) << 64, 1, 0, &[sql])
        };
        (r.apply(entry(index, vec![command])).remove(0), index)
    };
    let (done, at) = transaction("INSERT INTO t(a) VALUES (1)");
    done.unwrap();
    let (again, _) = transaction("INSERT INTO t(a) VALUES (2)");
    let again = again.unwrap_err();
    assert_eq!((again.code(), again.index()), ("CONFIG_KEY_COMMITTED", Some(at)));
    assert_eq!(code(&write(&mut r, 9 * SECOND, "k", INSERT)), "CONFIG_KEY_REUSED");
    assert_eq!(r.count("t"), 1);
}

/// A key expires even if no other key was inserted meanwhile.
#[test]
fn a_key_that_is_used_every_25_hours_is_new_each_time() {
    let mut r = replica(100, 1 << 20);
    for day in 0..7 {
        write(&mut r, day * 25 * HOUR, "k", INSERT).unwrap();
        write(&mut r, day * 25 * HOUR + HOUR, "k", INSERT).unwrap();
        assert_eq!(r.count("t"), day + 1);
    }
}

/// A write rejected with `BUSY_KEYS` must never take effect later.
#[test]
fn a_late_duplicate_after_busy_keys_is_not_applied() {
    let mut r = replica(1, 1 << 20);
    write(&mut r, 0, "a", INSERT).unwrap();
    let statements = vec![Statement::from(INSERT)];
    let key = Some(Key::of_write("b", &statements).unwrap());
    let late = Command { statements: statements.into(), key, ..command(77, 1, 0, &[]) };
    for (index, time) in [(3, SECOND), (4, HOUR)] {
        let result = r.apply(timed(index, time, vec![late.clone()])).remove(0);
        assert_eq!(code(&result), "BUSY_KEYS");
    }
    assert_eq!(r.count("t"), 1);
}
