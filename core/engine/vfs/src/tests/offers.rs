//! Transactions that take the write lock from an offer.

use quorumlite_pages::proto::request::Call;
use rusqlite::{Connection, ffi};

use super::node::{Node, failure, in_each_mode, number};

const UPDATE: &str = "UPDATE t SET n = n + 1";
const EMPTY: &str = "BEGIN IMMEDIATE; SELECT n FROM t; COMMIT";

fn connect_with_offers(node: &Node) -> Connection {
    node.make_offers();
    node.grant_read_lease();
    node.connect()
}

/// Commits, and returns the requests of `work` after that. It is repeated if it asks for the lock,
/// because an offer may expire on a busy machine.
fn calls_with_offer(node: &Node, writer: &Connection, work: impl Fn()) -> Vec<Call> {
    let attempt = |_| {
        if !writer.is_autocommit() {
            writer.execute_batch("ROLLBACK").unwrap();
        }
        writer.execute_batch(UPDATE).unwrap();
        node.take_calls();
        work();
        let calls = node.take_calls();
        (!calls.iter().any(|call| matches!(call, Call::Lock(_)))).then_some(calls)
    };
    (0..100).find_map(attempt).expect("no offer was taken")
}

#[test]
fn a_lone_writer_sends_only_its_changes() {
    in_each_mode(|node| {
        let writer = connect_with_offers(node);
        let calls = calls_with_offer(node, &writer, || {
            for sql in [EMPTY, "BEGIN; UPDATE other SET n = 7; ROLLBACK", EMPTY, UPDATE] {
                writer.execute_batch(sql).unwrap();
            }
        });
        assert!(matches!(&calls[..], [Call::Commit(commit)] if !commit.is_confirmation()));
        assert_eq!(
            node.stored("SELECT t.n + other.n FROM t, other"),
            number(&writer, "SELECT n FROM t")
        );
    });
}

#[test]
fn the_node_confirms_an_empty_transaction_once_the_log_has_moved_on() {
    in_each_mode(|node| {
        let writer = connect_with_offers(node);
        let calls = calls_with_offer(node, &writer, || {
            node.log_other_entry();
            writer.execute_batch(EMPTY).unwrap();
        });
        assert!(matches!(calls.last(), Some(Call::Commit(commit)) if commit.is_confirmation()));
    });
}

#[test]
fn the_node_confirms_an_empty_transaction_without_a_read_lease() {
    in_each_mode(|node| {
        node.make_offers();
        let writer = node.connect();
        writer.execute_batch(UPDATE).unwrap();
        node.take_calls();
        writer.execute_batch(EMPTY).unwrap();
        assert_eq!(node.take_commits().len(), 1);
    });
}

#[test]
fn an_offer_keeps_other_writers_out_only_once_it_is_taken() {
    in_each_mode(|node| {
        let writer = connect_with_offers(node);
        let other = node.connect();
        calls_with_offer(node, &writer, || writer.execute_batch("BEGIN IMMEDIATE").unwrap());
        assert_eq!(failure(&other, UPDATE), ffi::SQLITE_BUSY);
        writer.execute_batch("ROLLBACK").unwrap();
        assert!(!node.is_locked());

        let before = node.stored("SELECT n FROM t");
        for connection in [&writer, &other, &writer, &writer, &other] {
            connection.execute_batch(UPDATE).unwrap();
        }
        assert_eq!(node.stored("SELECT n FROM t"), before + 5);
    });
}
