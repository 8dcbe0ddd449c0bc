//! The write lock, commits and rollbacks.

use std::fs;

use rusqlite::{Connection, ffi};

use super::node::{Fate, Node, failure, in_each_mode, native, number};
use crate::SQLITE_IOERR_COMMIT_UNKNOWN;

/// Adds this many rows of about a kilobyte each.
fn insert_rows(count: u32) -> String {
    format!(
        "WITH RECURSIVE series(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM series WHERE n < {count})
         INSERT INTO t SELECT n, randomblob(1000) FROM series"
    )
}

/// Begins a transaction that reads `t` without the write lock. The VFS remembers which statements
/// are followed by writes, so each `test` and mode needs its own.
fn begin_by_reading(node: &Node, test: &str) -> Connection {
    let connection = node.connect();
    connection.execute_batch("BEGIN").unwrap();
    number(&connection, &format!("SELECT n AS {test}_{} FROM t", node.mode));
    assert!(!node.is_locked());
    connection
}

#[test]
fn writes_stay_private_until_they_are_sent_as_one_commit() {
    in_each_mode(|node| {
        let writer = node.connect();
        writer.execute_batch("BEGIN; UPDATE t SET n = 1; UPDATE other SET n = 2").unwrap();
        writer.cache_flush().unwrap();
        assert!(node.is_locked());
        assert_eq!(node.take_commits(), []);
        assert_eq!(node.stored("SELECT t.n + other.n FROM t, other"), 0);

        writer.execute_batch("COMMIT").unwrap();
        assert!(!node.is_locked());
        assert_eq!(node.take_commits().len(), 1);
        assert_eq!(node.stored("SELECT t.n + other.n FROM t, other"), 3);
    });
}

#[test]
fn a_commit_is_not_encoded_on_pages_that_another_has_changed_since() {
    in_each_mode(|node| {
        let (writer, other) = (node.connect(), node.connect());
        writer.execute_batch("UPDATE t SET n = 5").unwrap();
        other.execute_batch("UPDATE t SET n = 6").unwrap();
        writer.execute_batch("UPDATE t SET n = 5").unwrap();
        assert_eq!(node.stored("SELECT n FROM t"), 5);

        node.set_next_fate(Fate::Refused);
        assert_eq!(failure(&writer, "UPDATE t SET n = 7"), ffi::SQLITE_IOERR_WRITE);
        writer.execute_batch("UPDATE t SET n = 7").unwrap();
        assert_eq!(node.stored("SELECT n FROM t"), 7);
    });
}

#[test]
fn single_writes_get_the_pages_that_their_last_commit_lacks() {
    in_each_mode(|node| {
        let writer = node.connect();
        native(&writer).set_runs_single_writes();
        for table in ["t", "t", "other", "t", "other"] {
            writer.execute_batch(&format!("UPDATE {table} SET n = n + 1")).unwrap();
        }
        writer.execute_batch(&insert_rows(50)).unwrap();
        writer.execute_batch("DELETE FROM t WHERE data NOTNULL; VACUUM").unwrap();
        assert_eq!(node.stored("SELECT 10 * t.n + other.n FROM t, other"), 32);
    });
}

#[test]
fn a_rollback_sends_nothing_even_after_a_spill() {
    in_each_mode(|node| {
        let writer = node.connect();
        writer.execute_batch("PRAGMA cache_size = 5").unwrap();
        for work in [String::new(), "UPDATE t SET n = 1".to_owned(), insert_rows(200)] {
            writer.execute_batch(&format!("BEGIN IMMEDIATE; {work}; ROLLBACK")).unwrap();
            assert!(!node.is_locked());
            assert_eq!(node.take_commits(), []);
            assert_eq!(number(&writer, "SELECT sum(n) FROM t"), 0);
        }
    });
}

#[test]
fn a_refused_commit_fails_and_leaves_nothing_in_the_cache() {
    in_each_mode(|node| {
        let writer = node.connect();
        node.set_next_fate(Fate::Refused);
        assert_eq!(failure(&writer, "UPDATE t SET n = 1"), ffi::SQLITE_IOERR_WRITE);
        assert_eq!(node.take_commits().len(), 1);
        assert_eq!(number(&writer, "SELECT n FROM t"), 0);

        writer.execute_batch("UPDATE t SET n = n + 2").unwrap();
        assert_eq!(node.stored("SELECT n FROM t"), 2);
    });
}

#[test]
fn an_unanswered_commit_has_its_own_code_and_is_not_sent_again() {
    in_each_mode(|node| {
        let writer = node.connect();
        node.set_next_fate(Fate::Unanswered);
        assert_eq!(failure(&writer, "UPDATE t SET n = n + 1"), SQLITE_IOERR_COMMIT_UNKNOWN);
        assert_eq!(node.take_commits().len(), 1);
        assert_eq!(number(&writer, "SELECT n FROM t"), 1);
    });
}

#[test]
fn a_write_that_changes_no_page_is_confirmed_and_can_fail() {
    in_each_mode(|node| {
        let writer = node.connect();
        let sql = "UPDATE t SET n = 1 WHERE n = 7";
        writer.execute_batch(sql).unwrap();
        let [commit] = &node.take_commits()[..] else { panic!("not exactly one commit") };
        assert!(commit.is_confirmation());

        node.set_next_fate(Fate::Refused);
        assert_eq!(failure(&writer, sql), ffi::SQLITE_IOERR_WRITE);
        assert!(!node.is_locked());
    });
}

#[test]
fn a_write_with_another_database_attached_is_confirmed_before_either_can_commit() {
    in_each_mode(|node| {
        let writer = node.connect();
        writer.execute_batch("ATTACH ':memory:' AS second; BEGIN IMMEDIATE").unwrap();
        let [commit] = &node.take_commits()[..] else { panic!("not exactly one commit") };
        assert!(commit.is_confirmation() && commit.continues);
        writer.execute_batch("COMMIT").unwrap();
        assert_eq!(node.take_commits(), []);
        assert!(!node.is_locked());
    });
}

#[test]
fn a_second_writer_is_busy_until_the_first_has_ended() {
    in_each_mode(|node| {
        let first = node.connect();
        let second = node.connect();
        first.execute_batch("BEGIN; UPDATE t SET n = n + 1").unwrap();
        assert_eq!(failure(&second, "UPDATE t SET n = n + 10"), ffi::SQLITE_BUSY);
        first.execute_batch("COMMIT").unwrap();
        second.execute_batch("UPDATE t SET n = n + 10").unwrap();
        assert_eq!(node.stored("SELECT n FROM t"), 11);
    });
}

#[test]
fn a_transaction_cannot_write_after_another_has_changed_what_it_has_read() {
    in_each_mode(|node| {
        let late = begin_by_reading(node, "stale");
        node.connect().execute_batch("UPDATE t SET n = 1").unwrap();
        assert_eq!(failure(&late, "UPDATE other SET n = 2"), ffi::SQLITE_BUSY_SNAPSHOT);
        assert!(!node.is_locked());
    });
}

#[test]
fn a_transaction_moves_past_a_commit_that_has_changed_only_other_pages() {
    in_each_mode(|node| {
        let late = begin_by_reading(node, "moving");
        node.connect().execute_batch("UPDATE other SET n = 1").unwrap();
        late.execute_batch("UPDATE other SET n = n + 10; COMMIT").unwrap();
        assert_eq!(node.stored("SELECT n FROM other"), 11);
    });
}

#[test]
fn a_large_transaction_goes_in_chunks_without_what_a_savepoint_has_undone() {
    in_each_mode(|node| {
        let sql = format!(
            "PRAGMA cache_size = 5; BEGIN; {kept}; SAVEPOINT s; {undone}; ROLLBACK TO s;
             UPDATE t SET n = 1; COMMIT",
            kept = insert_rows(5000),
            undone = insert_rows(300),
        );
        node.connect().execute_batch(&sql).unwrap();
        let mut commits = node.take_commits();
        assert!(!commits.pop().unwrap().is_chunk());
        assert!(!commits.is_empty() && commits.iter().all(|commit| commit.is_chunk()));
        assert_eq!(node.stored("SELECT sum(n) FROM t"), 5001);
    });
}

#[test]
fn an_open_cursor_spans_commits_whose_pages_have_left_the_cache() {
    in_each_mode(|node| {
        let writer = node.connect();
        writer.execute_batch("PRAGMA cache_size = 5; INSERT INTO other VALUES (0)").unwrap();
        let mut statement = writer.prepare("SELECT n FROM other").unwrap();
        let mut cursor = statement.query([]).unwrap();
        cursor.next().unwrap().unwrap();
        for round in 1..=3 {
            writer.execute_batch(&insert_rows(100)).unwrap();
            assert!(!node.is_locked());
            assert_eq!(number(&writer, "SELECT sum(length(data)) FROM t"), round * 100_000);
        }
        // Nothing but the end of its statement tells this rollback from a commit without pages.
        node.take_calls();
        writer.execute_batch("BEGIN IMMEDIATE; ROLLBACK").unwrap();
        assert!(!node.is_locked());
        assert_eq!(node.take_commits(), []);
        assert_eq!(node.stored("SELECT count(*) FROM t"), 301);
    });
}

#[test]
fn a_speculative_commit_takes_no_lock_and_is_discarded() {
    in_each_mode(|node| {
        let writer = node.connect();
        native(&writer).set_speculative(true);
        writer.execute_batch("BEGIN; UPDATE t SET n = 1").unwrap();
        assert!(!node.is_locked());
        assert_eq!(number(&writer, "SELECT n FROM t"), 1);
        writer.execute_batch("COMMIT").unwrap();
        assert_eq!(node.take_commits(), []);
        assert_eq!(number(&writer, "SELECT n FROM t"), 0);
    });
}

#[test]
fn a_new_page_size_replaces_the_file() {
    let node = Node::new("delete");
    let writer = node.connect();
    writer.execute_batch(&insert_rows(100)).unwrap();
    for page_size in [512, 65_536] {
        let sql = format!("PRAGMA page_size = {page_size}; VACUUM; UPDATE other SET n = n + 1");
        writer.execute_batch(&sql).unwrap();
        assert_eq!(node.state().page_size, page_size);
        assert_eq!(node.stored("SELECT count(*) FROM t"), 101);
    }
    assert_eq!(number(&writer, "SELECT n FROM other"), 2);
}

#[test]
fn a_checkpoint_completes_the_real_file() {
    in_each_mode(|node| {
        let writer = node.connect();
        writer.execute_batch(&insert_rows(100)).unwrap();
        let file_bytes = || fs::metadata(node.path()).unwrap().len();
        assert!(file_bytes() < node.state().shape().bytes());
        assert_eq!(number(&writer, "PRAGMA wal_checkpoint(TRUNCATE)"), 0);
        assert_eq!(file_bytes(), node.state().shape().bytes());
    });
}
