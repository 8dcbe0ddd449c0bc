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
fn only_a_writer_waits_for_a_pending_commit() {
    in_each_mode(|node| {
        let connection = connect_behind_pending(node, true);
        assert_eq!(number(&connection, "SELECT n FROM t"), 0);
        connection.execute_batch("UPDATE t SET n = n + 10").unwrap();
        assert_eq!(node.stored("SELECT n FROM t"), 11);
    });
}

#[test]
fn a_writer_gets_no_page_of_a_failed_commit() {
    for sql in ["UPDATE t SET n = n + 10", "BEGIN IMMEDIATE; SELECT n FROM t"] {
        in_each_mode(|node| {
            let connection = connect_behind_pending(node, false);
            assert_eq!(failure(&connection, sql), ffi::SQLITE_IOERR_READ);
            assert!(connection.is_autocommit());
            assert_eq!(number(&connection, "SELECT n FROM t"), 0);
            assert_eq!(node.stored("SELECT n FROM t"), 0);
        });
    }
}

#[test]
fn a_writer_does_not_learn_the_size_after_a_failed_commit() {
    in_each_mode(|node| {
        let connection = node.connect();
        node.set_next_fate(Fate::Pending { succeeds: false });
        node.connect().execute_batch("UPDATE t SET data = zeroblob(20000)").unwrap();
        connection.execute_batch("BEGIN IMMEDIATE; PRAGMA page_count").unwrap_err();
    });
}

#[test]
fn a_writer_of_other_pages_does_not_wait_but_fails_with_the_pending_commit() {
    for sql in ["UPDATE other SET n = n + 10", "UPDATE other SET n = 1 WHERE n = 7"] {
        in_each_mode(|node| {
            let connection = connect_behind_pending(node, false);
            connection.execute_batch(&format!("BEGIN IMMEDIATE; {sql}")).unwrap();
            assert_eq!(failure(&connection, "COMMIT"), ffi::SQLITE_IOERR_WRITE);
            assert_eq!(node.stored("SELECT n FROM other"), 0);
        });
    }
}

#[test]
fn the_single_writes_leave_no_page_of_a_failed_commit_in_the_cache() {
    in_each_mode(|node| {
        let connection = connect_behind_pending(node, false);
        native(&connection).set_runs_single_writes();
        connection.execute_batch("BEGIN IMMEDIATE").unwrap();
        assert_eq!(number(&connection, "SELECT n FROM t"), 1);
        connection.execute_batch("ROLLBACK").unwrap();
        assert_eq!(number(&connection, "SELECT n FROM t"), 0);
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
        connection.execute_batch("BEGIN").unwrap();
        assert_eq!(failure(&connection, &read), ffi::SQLITE_IOERR_READ);
    });
}
