//! Optimistic transactions read their own writes, validate their reads at commit, and block no
//! other caller.

mod client;
mod conflicts;
mod functions;
mod inline;
mod read_set;
mod savepoints;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use quorumlite::{
    Config, Consistency, ErrorKind, Node, Result, Transaction, TransactionMode, TransactionOptions,
    Value, params,
};

use crate::support::sessions::spawn_waiter;
use crate::support::{self, Cluster, equal_content, eventually, integer, optimistic, query};

async fn standalone(schema: &[&str]) -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    node.execute_batch(schema.iter().copied()).await.unwrap();
    (dir, node)
}

fn begin(node: &Node) -> Transaction {
    node.begin(optimistic()).unwrap()
}

async fn read(transaction: &Transaction, sql: &str) -> i64 {
    integer(&transaction.query(sql, ()).await.unwrap())
}

async fn write(transaction: &Transaction, sql: &str) {
    transaction.execute(sql, ()).await.unwrap();
}

/// The code and message of a conflict.
fn conflict(result: Result<u64>) -> String {
    let error = result.unwrap_err();
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Conflict, "CONFLICT"), "{error}");
    assert!(error.retryable());
    error.message().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_writes_are_visible_only_to_their_transaction() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a INTEGER PRIMARY KEY, b)"]).await;
    let transaction = begin(&node);
    let inserted = transaction.execute("INSERT INTO t(b) VALUES (7)", ()).await.unwrap();
    assert_eq!((inserted.rows_affected(), inserted.last_insert_rowid()), (1, 1));
    assert_eq!(read(&transaction, "SELECT b FROM t").await, 7);
    write(&transaction, "CREATE TABLE u(a)").await;
    write(&transaction, "INSERT INTO u SELECT b + 1 FROM t").await;
    assert_eq!(read(&transaction, "SELECT a FROM u").await, 8);
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 0);
    assert_eq!(transaction.index(), None);
    let index = transaction.commit().await.unwrap();
    assert_eq!(transaction.index(), Some(index));
    assert!(index > 0 && node.status().unwrap().applied_index >= index);
    assert_eq!(integer(&node.query("SELECT a FROM u", ()).await.unwrap()), 8);
    let error = transaction.query("SELECT 1", ()).await.unwrap_err();
    assert_eq!(
        (error.kind(), error.code().as_str()),
        (ErrorKind::Config, "CONFIG_TRANSACTION_OVER")
    );
    assert_eq!(transaction.commit().await.unwrap_err().code().as_str(), "CONFIG_TRANSACTION_OVER");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_is_rolled_back_or_dropped_leaves_nothing() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    // Raft's reported log position may lag behind a response.
    let before = node.status().unwrap().applied_index;
    for dropped in [false, true] {
        let transaction = begin(&node);
        write(&transaction, "INSERT INTO t VALUES (1)").await;
        if !dropped {
            transaction.rollback().await;
            transaction.rollback().await;
        }
    }
    // A read-only transaction sends nothing either.
    let transaction = begin(&node);
    assert_eq!(read(&transaction, "SELECT count(*) FROM t").await, 0);
    assert_eq!(transaction.commit().await.unwrap(), before);
    assert_eq!(begin(&node).commit().await.unwrap(), before);
    assert!(node.status().unwrap().last_log_index <= before);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_a_statement_leaves_the_transaction_as_it_was() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a UNIQUE)", "INSERT INTO t VALUES (1)"]).await;
    let transaction = begin(&node);
    write(&transaction, "INSERT INTO t VALUES (2)").await;
    let error = transaction.execute("INSERT INTO t VALUES (3), (1)", ()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_UNIQUE");
    let batch = ["INSERT INTO t VALUES (4)", "INSERT INTO t VALUES (2)"];
    let error = transaction.execute_batch(batch).await.unwrap_err();
    assert!(error.message().starts_with("statement 2: "), "{error}");
    assert_eq!(
        transaction.query("INSERT INTO t VALUES (5)", ()).await.unwrap_err().code().as_str(),
        "FORBIDDEN_WRITE_IN_QUERY"
    );
    assert_eq!(transaction.execute("BEGIN", ()).await.unwrap_err().kind(), ErrorKind::Forbidden);
    let batch = ["INSERT INTO t VALUES (6)", "INSERT INTO t VALUES (7)"];
    assert_eq!(transaction.execute_batch(batch).await.unwrap().len(), 2);
    assert_eq!(read(&transaction, "SELECT sum(a) FROM t").await, 16);
    transaction.commit().await.unwrap();
    assert_eq!(integer(&node.query("SELECT sum(a) FROM t", ()).await.unwrap()), 16);

    // The caller saw that the key was taken.
    let transaction = begin(&node);
    transaction.execute("INSERT INTO t VALUES (1)", ()).await.unwrap_err();
    write(&transaction, "INSERT INTO t VALUES (100)").await;
    node.execute("DELETE FROM t WHERE a = 1", ()).await.unwrap();
    assert!(conflict(transaction.commit().await).contains("succeed"));

    // This rolls back the whole transaction, as in SQLite.
    let transaction = begin(&node);
    write(&transaction, "INSERT INTO t VALUES (200)").await;
    let error = transaction.execute("INSERT OR ROLLBACK INTO t VALUES (2)", ()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_UNIQUE");
    assert_eq!(transaction.commit().await.unwrap_err().code().as_str(), "SQLITE_CONSTRAINT_UNIQUE");
    assert_eq!(integer(&node.query("SELECT max(a) FROM t", ()).await.unwrap()), 7);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_snapshot_fails_statements_but_not_the_commit() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let options = TransactionOptions { idle_timeout: Duration::from_millis(50), ..optimistic() };
    let transaction = node.begin(options).unwrap();
    // There is no time limit before the first statement.
    tokio::time::sleep(Duration::from_millis(200)).await;
    write(&transaction, "INSERT INTO t VALUES (1)").await;
    let error = eventually("its state is given up", || async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        transaction.query("SELECT * FROM t", ()).await.err()
    })
    .await;
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Busy, "BUSY_TRANSACTION_TIME"));
    transaction.commit().await.unwrap();
    assert_eq!(integer(&node.query("SELECT a FROM t", ()).await.unwrap()), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_transaction_keeps_its_snapshot_and_accepts_any_query() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
    let transaction = node.begin(options).unwrap();
    assert_eq!(read(&transaction, "SELECT count(*) FROM t").await, 0);
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    assert_eq!(read(&transaction, "SELECT count(*) FROM t").await, 0);
    transaction.query("SELECT sqlite_version()", ()).await.unwrap();
    let error = transaction.execute("INSERT INTO t VALUES (1)", ()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Forbidden);
    transaction.commit().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_increments_lose_no_update() {
    const CALLERS: i64 = 16;
    const EACH: i64 = 10;
    let cluster = Cluster::start().await;
    let schema = ["CREATE TABLE counter(n INTEGER)", "INSERT INTO counter VALUES (0)"];
    cluster.nodes[0].execute_batch(schema).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let mut callers = Vec::new();
    for i in 0..CALLERS {
        let node = cluster.nodes[i as usize % 3].clone();
        callers.push(tokio::spawn(async move {
            for _ in 0..EACH {
                // The write lock makes the default number of retries sufficient.
                node.transaction(|tx| async move {
                    let n = read(&tx, "SELECT n FROM counter").await;
                    tx.execute("UPDATE counter SET n = ?", params![n + 1]).await?;
                    Ok(())
                })
                .await
                .unwrap();
            }
        }));
    }
    for caller in callers {
        caller.await.unwrap();
    }
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    for node in &cluster.nodes {
        let n = node.query("SELECT n FROM counter", ()).await.unwrap();
        assert_eq!(n.values(), [[Value::Integer(CALLERS * EACH)]]);
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_immediate_transaction_holds_the_write_lock_until_it_ends() {
    let cluster = Cluster::start().await;
    let schema = ["CREATE TABLE t(n INTEGER)", "INSERT INTO t VALUES (0)"];
    cluster.nodes[0].execute_batch(schema).await.unwrap();
    let mode = TransactionMode::Immediate;
    let idle_timeout = 10 * support::TEST_TIMEOUT;
    let mut expected = 0;
    for (i, commits) in [(0, true), (1, true), (2, false), (0, false)] {
        let options =
            TransactionOptions { mode: Some(mode), idle_timeout, ..TransactionOptions::default() };
        let transaction = cluster.nodes[i].begin(options).unwrap();
        assert_eq!(read(&transaction, "SELECT n FROM t").await, expected);
        let waiter = spawn_waiter(&cluster.nodes[(i + 1) % 3], "UPDATE t SET n = n + 1").await;
        transaction.execute("UPDATE t SET n = ?", params![expected + 1]).await.unwrap();
        if commits {
            transaction.commit().await.unwrap();
        }
        drop(transaction);
        waiter.await.unwrap();
        expected += 1 + i64::from(commits);
    }
    let n = query(&cluster.nodes[0], "SELECT n FROM t", Consistency::Linearizable).await.unwrap();
    assert_eq!(integer(&n), expected);
    cluster.close().await;
}

/// Random values, timestamps and the effects of triggers and indexes are equal on all replicas.
#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_equal_after_transactions_with_randomness_time_triggers_and_full_text() {
    let mut cluster = Cluster::start().await;
    let schema = [
        "CREATE TABLE t(id INTEGER PRIMARY KEY, at TEXT DEFAULT CURRENT_TIMESTAMP, r DEFAULT \
         (random()), u)",
        "CREATE TABLE log(t, what)",
        "CREATE VIRTUAL TABLE words USING fts5(w)",
        "CREATE TRIGGER logs AFTER INSERT ON t BEGIN INSERT INTO log VALUES (new.id, \
         hex(randomblob(4))); INSERT INTO words VALUES ('w' || new.id % 5 || ' ' || new.u); END",
    ];
    cluster.nodes[0].execute_batch(schema).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let work = |node: Node, i: i64| async move {
        for j in 0..8 {
            let work = |tx: Transaction| async move {
                let found = tx.query("SELECT count(*) FROM words('w3')", ()).await?;
                tx.execute("INSERT INTO t(u) VALUES (uuid7()), (?)", params![integer(&found)])
                    .await?;
                _ = tx.execute("INSERT INTO t(id) VALUES (1), (1)", ()).await;
                let old = "DELETE FROM t WHERE id % 7 = ? AND id > 2 RETURNING r";
                let deleted = tx.execute(old, params![i]).await?;
                if j % 4 == 0 {
                    tx.execute(
                        "INSERT INTO log VALUES (?, ?)",
                        params![i, deleted.rows().len() as i64],
                    )
                    .await?;
                }
                Ok(())
            };
            node.transaction(work).await.unwrap();
        }
    };
    let callers: Vec<_> =
        (0..6).map(|i| tokio::spawn(work(cluster.nodes[i % 3].clone(), i as i64))).collect();
    for caller in callers {
        caller.await.unwrap();
    }
    let hash = equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    // A restarted node has the same content.
    cluster.nodes[2].close().await.unwrap();
    cluster.nodes[2] = cluster.open(2).await.unwrap();
    assert_eq!(equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await.hash, hash.hash);
    cluster.close().await;
}

/// Closes a node that has an idle and a busy transaction, and returns how long that took.
async fn close_with_transactions() -> Duration {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let idle = begin(&node);
    write(&idle, "INSERT INTO t VALUES (1)").await;
    let busy = begin(&node);
    let endless =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
    let mut running = tokio::spawn(async move { busy.query(endless, ()).await });
    tokio::time::timeout(Duration::from_millis(100), &mut running).await.expect_err("endless");
    let begun = Instant::now();
    node.close().await.unwrap();
    let took = begun.elapsed();
    assert_eq!(running.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(idle.query("SELECT 1", ()).await.unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(idle.commit().await.unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(node.begin(TransactionOptions::default()).unwrap_err().kind(), ErrorKind::Closed);
    took
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_a_node_ends_its_transactions() {
    close_with_transactions().await;
}

/// The transaction of another process would get 5 s to finish.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn closing_a_node_waits_for_none_of_its_transactions() {
    let took = close_with_transactions().await;
    assert!(took < Duration::from_secs(4), "{took:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoning_a_statement_ends_its_transaction() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let transaction = begin(&node);
    write(&transaction, "INSERT INTO t VALUES (1)").await;
    let endless = "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                   SELECT count(*) FROM n";
    let waited =
        tokio::time::timeout(Duration::from_millis(100), transaction.execute(endless, ())).await;
    assert!(waited.is_err());
    assert_eq!(transaction.commit().await.unwrap_err().code().as_str(), "CANCELLED");
    // A statement timeout also ends the transaction.
    let timeout = Some(Duration::from_millis(100));
    let transaction =
        node.begin(TransactionOptions { timeout, ..TransactionOptions::default() }).unwrap();
    assert_eq!(transaction.execute(endless, ()).await.unwrap_err().kind(), ErrorKind::Timeout);
    assert_eq!(transaction.commit().await.unwrap_err().kind(), ErrorKind::Timeout);
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 0);
    node.close().await.unwrap();
}

/// Each transaction reads two lists and appends its name to both, recording what it read. In a
/// serializable history, every list read is a prefix of the final list, and the lists determine the
/// serial order.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn reads_are_serializable_while_leadership_moves() {
    const LISTS: i64 = 4;
    let cluster = Cluster::start().await;
    cluster.nodes[0]
        .execute("CREATE TABLE list(id INTEGER PRIMARY KEY, names TEXT)", ())
        .await
        .unwrap();
    for id in 0..LISTS {
        cluster.nodes[0].execute("INSERT INTO list VALUES (?, '')", params![id]).await.unwrap();
    }
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let append = |node: Node, caller: usize, stopped: tokio::sync::watch::Receiver<bool>| async move {
        // Names with the lists that were read, in the order of this caller.
        let mut done: Vec<(String, Vec<(i64, String)>)> = Vec::new();
        while !*stopped.borrow() {
            let name = format!("{caller}.{};", done.len());
            let first = (caller + done.len()) as i64 % LISTS;
            let lists = [first, (first + 1 + done.len() as i64 % (LISTS - 1)) % LISTS];
            let read = node
                .transaction(|tx| {
                    let name = name.clone();
                    async move {
                        let mut read = Vec::new();
                        for id in lists {
                            let rows = tx
                                .query("SELECT names FROM list WHERE id = ?", params![id])
                                .await?;
                            let names = rows.values()[0][0].as_str().expect("a list").to_string();
                            let longer = params![format!("{names}{name}"), id];
                            tx.execute("UPDATE list SET names = ? WHERE id = ?", longer).await?;
                            read.push((id, names));
                        }
                        Ok(read)
                    }
                })
                .await;
            match read {
                Ok(read) => done.push((name, read)),
                // It ran out of retries, so nothing was applied.
                Err(error) => assert_eq!(error.code().as_str(), "CONFLICT", "{error}"),
            }
        }
        done
    };
    let callers: Vec<_> = (0..6)
        .map(|i| tokio::spawn(append(cluster.nodes[i % 3].clone(), i, stopped.clone())))
        .collect();
    let each = Duration::from_millis(700);
    let total = Duration::from_secs(6);
    let terms = support::churn::move_leadership(&cluster.nodes, each, total).await;
    stop.send_replace(true);
    let mut done = Vec::new();
    for caller in callers {
        done.push(caller.await.unwrap());
    }
    assert!(terms >= 3, "the leadership moved {terms} times only");
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let rows = cluster.nodes[0].query("SELECT names FROM list ORDER BY id", ()).await.unwrap();
    let lists: Vec<&str> = rows.values().iter().map(|row| row[0].as_str().unwrap()).collect();
    let appended: usize = lists.iter().map(|list| list.matches(';').count()).sum();
    assert_eq!(
        appended,
        2 * done.iter().map(Vec::len).sum::<usize>(),
        "each once, and nothing else"
    );
    // Everything that a transaction read must precede it in all lists, without cycles.
    let mut after: std::collections::HashMap<&str, Vec<&str>> = std::collections::HashMap::new();
    for (name, read) in done.iter().flatten() {
        for (id, names) in read {
            let rest = lists[*id as usize]
                .strip_prefix(names.as_str())
                .expect("what was read is its beginning");
            assert!(rest.starts_with(name.as_str()), "{name} is next in list {id}");
            after.entry(name).or_default().extend(names.split_inclusive(';').next_back());
        }
    }
    let mut open: Vec<&str> = after.keys().copied().collect();
    let mut placed = std::collections::HashSet::new();
    while !open.is_empty() {
        let before = open.len();
        open.retain(|name| {
            let ready = after[name].iter().all(|earlier| placed.contains(earlier));
            if ready {
                placed.insert(*name);
            }
            !ready
        });
        assert!(open.len() < before, "these read each other's past: {open:?}");
    }
    assert!(placed.len() > 30, "{} transactions only", placed.len());
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_callback_may_end_its_transaction_by_itself() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    for commits in [false, true] {
        let work = |tx: Transaction| async move {
            write(&tx, "INSERT INTO t VALUES (1)").await;
            if commits {
                _ = tx.commit().await?;
            } else {
                tx.rollback().await
            }
            Ok(commits)
        };
        assert_eq!(node.transaction(work).await.unwrap(), commits);
    }
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_is_cancelled_before_it_runs_ends_its_transaction_too() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let transaction = begin(&node);
    // Poll once. The statement is endless, so it cannot have finished on another thread.
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
        INSERT INTO t SELECT count(*) FROM n";
    assert!(transaction.execute(endless, ()).now_or_never().is_none());
    assert_eq!(transaction.commit().await.unwrap_err().code().as_str(), "CANCELLED");
    node.close().await.unwrap();
}
