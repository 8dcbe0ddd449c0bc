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
fn a_lazy_snapshot_takes_its_lock_only_after_many_pages() {
    in_each_mode(|node| {
        let writer = node.connect();
        writer.execute_batch("INSERT INTO t VALUES (1, randomblob(500000))").unwrap();
        for (first, is_locked) in [("count(*)", false), ("sum(length(hex(data)))", true)] {
            let reader = node.connect();
            let before = number(&writer, "SELECT n FROM other");
            let mut native = native(&reader);
            native.begin_lazily();
            reader.execute_batch("BEGIN").unwrap();
            assert!(number(&reader, &format!("SELECT {first} FROM t")) > 0);
            writer.execute_batch("UPDATE other SET n = n + 1").unwrap();
            let seen = reader.query_row("SELECT n FROM other", [], |row| row.get::<_, i64>(0));
            assert_eq!(seen.ok(), is_locked.then_some(before));
            assert_eq!(native.end_lazily(), is_locked);
        }
    });
}

#[test]
fn large_values_that_bypass_the_cache_are_those_of_the_transaction() {
    in_each_mode(|node| {
        let connection = node.connect();
        connection.execute_batch("PRAGMA cache_size = 10").unwrap();
        let value = |seed: u32| Vec::from_iter((0..1_200_001).map(|at| ((at + seed) % 251) as u8));
        let write = |seed| connection.execute("UPDATE t SET data = ?", [value(seed)]).unwrap();
        let has = |reader: &rusqlite::Connection, seed| {
            let data = reader.query_row("SELECT data FROM t", [], |row| row.get::<_, Vec<u8>>(0));
            data.unwrap() == value(seed)
        };
        write(1);
        let reader = node.connect();
        reader.execute_batch("BEGIN").unwrap();
        assert!(has(&reader, 1));

        connection.execute_batch("BEGIN").unwrap();
        write(2);
        assert!(has(&connection, 2));
        connection.cache_flush().unwrap();
        assert!(has(&connection, 2));
        connection.execute_batch("COMMIT").unwrap();
        assert!(has(&connection, 2) && has(&reader, 1));
    });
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
