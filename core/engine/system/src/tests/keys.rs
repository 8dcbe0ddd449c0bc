//! Idempotency keys: their retention depends only on the log.

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::statement::{Params, Statement};

use super::*;
use crate::Key;

fn keyed(r: &Replica, key: &str, sql: &str) -> Receipt {
    Receipt { key: Key::of_write(key, &[sql.into()]).unwrap().to_bytes(), ..r.receipt() }
}

/// Writes with `key` at `time`, and returns whether the write has run.
fn runs(r: &mut Replica, time: i64, key: &str) -> bool {
    let before = r.runs;
    r.now_us = time;
    r.write(keyed(r, key, "INSERT")).unwrap();
    r.runs > before
}

#[test]
fn a_repeated_key_returns_the_original_result_on_its_own_database() {
    let mut r = Replica::new();
    let first = r.write(keyed(&r, "k", "INSERT")).unwrap();
    r.reopen();
    assert_eq!(r.write(keyed(&r, "k", "INSERT")).unwrap(), first);
    let other = r.write(keyed(&r, "k", "DELETE")).unwrap_err();
    assert_eq!((other.code().as_str(), other.index()), ("CONFIG_KEY_REUSED", Some(first[0].index)));
    r.name = "other";
    assert!(runs(&mut r, 1, "k"));
}

#[test]
fn the_order_and_the_prefixes_of_named_parameters_are_irrelevant() {
    let of = |params: [(&str, i64); 2]| {
        let params = Params::Named(params.map(|(name, n)| (name.to_owned(), n.into())).to_vec());
        Key::of_write("k", &[Statement::new("SELECT :a, :b", params)]).unwrap()
    };
    assert_eq!(of([("a", 1), ("b", 2)]), of([("$b", 2), (":a", 1)]));
    assert_ne!(of([("a", 1), ("b", 2)]), of([("b", 1), ("a", 2)]));
}

#[test]
fn a_failed_write_leaves_its_key_unused() {
    let mut r = Replica::new();
    r.write_as(keyed(&r, "k", "INSERT"), Err(Error::new(ErrorCode::ConfigInvalid, "")))
        .unwrap_err();
    assert_eq!([runs(&mut r, 1, "k"), runs(&mut r, 1, "k")], [true, false]);
}

#[test]
fn a_transaction_whose_key_has_committed_is_not_applied_again() {
    let mut r = Replica::new();
    let key = Key::of_transaction("k").unwrap();
    let mut commit = || r.write(Receipt { key: key.to_bytes(), ..r.receipt() });
    assert_eq!([code(commit()), code(commit())], ["ok", "ALREADY_COMMITTED"]);
    assert_eq!(r.database.used_key(r.name, &key, 1).unwrap().unwrap().index(), Some(1));
    assert_eq!(code(r.write(keyed(&r, "k", "INSERT"))), "CONFIG_KEY_REUSED");
}

#[test]
fn a_key_expires_after_a_day_of_log_time_and_is_then_new() {
    let mut r = Replica::new();
    for day in 0..4 {
        let start = 1 + day * 24 * HOUR;
        assert!(runs(&mut r, start, "k") && runs(&mut r, start + 1, &day.to_string()));
        r.reopen();
        assert!(!runs(&mut r, start + 24 * HOUR - 1, "k"));
    }
    let totals = *r.database.0.keys.lock();
    assert_eq!(totals.end - totals.first, 2, "expired keys are removed");
}

#[test]
fn a_full_table_evicts_only_keys_of_a_minimum_age() {
    let mut r = Replica::new();
    assert!(runs(&mut r, 1, "a") && runs(&mut r, 1, "b"));
    r.database.0.keys.lock().bytes = (256 << 20) + 1;
    r.now_us = 600 * SECOND;
    let refused = keyed(&r, "new", "INSERT");
    assert_eq!(code(r.write(refused.clone())), "BUSY_LIMIT");
    assert!(!runs(&mut r, 600 * SECOND, "a"));

    assert!(runs(&mut r, 601 * SECOND, "later") && !runs(&mut r, 601 * SECOND, "later"));
    assert_eq!(code(r.write(refused)), "BUSY_LIMIT", "a late copy must not take effect");
    assert!(runs(&mut r, 601 * SECOND, "a"));
}

#[test]
fn a_load_frees_the_keys_of_its_database() {
    let receipts = Receipts { forgets_keys: true, ..Receipts::default() }.encode_to_vec().into();
    let mut r = Replica::new();
    for name in ["other", "main"] {
        r.name = name;
        assert!(runs(&mut r, 1, "k"));
    }
    r.commit(Commits { receipts, ..Commits::default() });
    r.reopen();
    assert!(runs(&mut r, 1, "k") && !runs(&mut r, 1, "k"));
    r.name = "other";
    assert!(!runs(&mut r, 1, "k"));
}

#[test]
fn a_device_that_has_used_its_quota_is_refused_for_a_while_and_alone() {
    let mut r = Replica::new();
    let device = Some(tokens::issue(&mut r, 1, true));
    let write = |r: &mut Replica, key| {
        code(r.write(Receipt { device: device.clone(), ..keyed(r, key, "INSERT") })).to_owned()
    };
    r.database.0.key_quota.lock().charge(device.as_ref().unwrap().id, (8 << 20) - 300, r.now_us);
    assert_eq!(["a", "b", "a"].map(|key| write(&mut r, key)), ["ok", "BUSY_LIMIT", "ok"]);
    assert_eq!(code(r.write(keyed(&r, "member", "INSERT"))), "ok");
    r.now_us += 600 * SECOND;
    assert_eq!(write(&mut r, "b"), "ok");
}
