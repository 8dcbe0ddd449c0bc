//! The commits of earlier holders of the write lock, whose outcome is not known yet.

use rusqlite::{Connection, ffi};

use super::node::{Fate, Node, failure, in_each_mode, native, number};

/// Returns a connection for which a commit that sets `t.n` to 1 is pending.
fn connect_behind_pending(node: &Node, succeeds: bool) -> Connection {
    let connection = node.connect();
    node.set_next_fate(Fate::Pending { succeeds });
    node.connect().execute_batch("UPDATE t SET n = 1").unwrap();
    connection
}

#[test]
fn only_a_writer_sees_a_pending_commit() {
    in_each_mode(|node| {
        let connection = connect_behind_pending(node, true);
        assert_eq!(number(&connection, "SELECT n FROM t"), 0);
        connection.execute_batch("UPDATE t SET n = n + 10").unwrap();
        assert_eq!(node.stored("SELECT n FROM t"), 11);
    });
}

#[test]
fn a_writer_fails_with_the_pending_commit_even_if_it_changes_nothing() {
    for sql in ["UPDATE t SET n = n + 10", "UPDATE t SET n = 1 WHERE n = 0"] {
        in_each_mode(|node| {
            let connection = connect_behind_pending(node, false);
            assert_eq!(failure(&connection, sql), ffi::SQLITE_IOERR_WRITE);
            assert_eq!(number(&connection, "SELECT n FROM t"), 0);
            assert_eq!(node.stored("SELECT n FROM t"), 0);
        });
    }
}

#[test]
fn a_rollback_leaves_no_page_of_a_failed_commit_in_the_cache() {
    in_each_mode(|node| {
        let connection = connect_behind_pending(node, false);
        connection.execute_batch("BEGIN IMMEDIATE").unwrap();
        assert_eq!(number(&connection, "SELECT n FROM t"), 1);
        connection.execute_batch("ROLLBACK").unwrap();
        assert_eq!(number(&connection, "SELECT n FROM t"), 0);
    });
}

#[test]
fn a_writer_waits_for_the_outcome_only_if_it_has_read_a_pending_page() {
    in_each_mode(|node| {
        let connection = connect_behind_pending(node, false);
        let mut native = native(&connection);
        connection.execute_batch("BEGIN IMMEDIATE").unwrap();
        number(&connection, "SELECT n FROM other");
        native.settle().unwrap();
        number(&connection, "SELECT n FROM t");
        native.settle().unwrap_err();
    });
}

#[test]
fn a_transaction_that_has_locked_early_but_only_reads_gets_no_page_of_a_failed_commit() {
    in_each_mode(|node| {
        // The VFS learns that a write follows this statement.
        let read = format!("SELECT n AS predicted_{} FROM t", node.mode);
        let teacher = node.connect();
        teacher.execute_batch("BEGIN").unwrap();
        number(&teacher, &read);
        teacher.execute_batch("UPDATE other SET n = 1; COMMIT").unwrap();

        let connection = connect_behind_pending(node, false);
        // That includes a page which an earlier write transaction has left in SQLite's cache.
        connection.execute_batch("BEGIN IMMEDIATE").unwrap();
        assert_eq!(number(&connection, "SELECT n FROM t"), 1);
        connection.execute_batch("ROLLBACK; BEGIN").unwrap();
        assert_eq!(failure(&connection, &read), ffi::SQLITE_IOERR_READ);
    });
}
