//! Snapshots, and SQLite's page cache.

use rusqlite::ffi;

use super::node::{Node, failure, in_each_mode, native, number};

#[test]
fn a_transaction_keeps_its_snapshot_and_the_next_one_drops_its_cache() {
    in_each_mode(|node| {
        let reader = node.connect();
        reader.execute_batch("BEGIN").unwrap();
        assert_eq!(number(&reader, "SELECT n FROM t"), 0);
        node.connect().execute_batch("UPDATE t SET n = 1; UPDATE other SET n = 1").unwrap();
        assert_eq!(number(&reader, "SELECT n FROM other"), 0);
        reader.execute_batch("COMMIT").unwrap();

        assert_eq!(number(&reader, "SELECT n FROM t"), 1);
        assert_eq!(number(&reader, "SELECT n FROM other"), 1);
    });
}

#[test]
fn a_read_asks_the_node_only_without_a_read_lease() {
    in_each_mode(|node| {
        let reader = node.connect();
        node.connect().execute_batch("UPDATE t SET n = 1").unwrap();
        node.take_calls();
        assert_eq!(number(&reader, "SELECT n FROM t"), 1);
        // SQLite takes its read lock twice when it drops its cache, but that is one transaction.
        assert_eq!(node.take_calls().len(), 1);

        node.grant_read_lease();
        assert_eq!(number(&reader, "SELECT n FROM other"), 0);
        assert_eq!(node.take_calls(), []);
    });
}

#[test]
fn the_data_version_changes_only_for_the_commits_of_others() {
    in_each_mode(|node| {
        let connection = node.connect();
        let before = number(&connection, "PRAGMA data_version");
        connection.execute_batch("UPDATE t SET n = 1").unwrap();
        assert_eq!(number(&connection, "PRAGMA data_version"), before);
        node.connect().execute_batch("UPDATE t SET n = 2").unwrap();
        assert_ne!(number(&connection, "PRAGMA data_version"), before);
    });
}

#[test]
fn a_lazy_snapshot_is_lost_if_a_commit_comes_before_its_first_uncached_page() {
    let node = Node::new("wal");
    let reader = node.connect();
    number(&reader, "SELECT n FROM t");
    let mut native = native(&reader);
    native.begin_lazily();
    reader.execute_batch("BEGIN").unwrap();
    assert_eq!(number(&reader, "SELECT n FROM t"), 0);
    node.connect().execute_batch("UPDATE other SET n = 1").unwrap();
    assert_eq!(failure(&reader, "SELECT n FROM other"), ffi::SQLITE_IOERR_READ);
    assert!(!native.end_lazily());
    if !reader.is_autocommit() {
        reader.execute_batch("ROLLBACK").unwrap();
    }

    native.begin_lazily();
    assert_eq!(number(&reader, "SELECT n FROM other"), 1);
    assert!(native.end_lazily());
}

#[test]
fn each_connection_sees_the_chosen_journal_mode_while_the_real_file_has_a_wal() {
    let node = Node::new("delete");
    let mode = "SELECT journal_mode = 'wal' FROM pragma_journal_mode";
    for (chosen, is_wal) in [("delete", 0), ("wal", 1), ("delete", 0)] {
        let sql = format!("PRAGMA journal_mode = {chosen}; UPDATE t SET n = n + 1");
        node.connect().execute_batch(&sql).unwrap();
        assert_eq!(number(&node.connect(), mode), is_wal);
        assert_eq!(node.stored(mode), 1);
    }
    assert_eq!(node.stored("SELECT n FROM t"), 3);
}
