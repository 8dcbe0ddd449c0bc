//! A client's writes, queue, scripts and migrations.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorumlite::{Migration, Node, Statement, WriteOptions, params};

use crate::common::eventually;
use crate::support::{Child, client_of, config};

const INSERT: &str = "INSERT INTO t VALUES (?)";

async fn numbers(node: &Node) -> Vec<i64> {
    let rows = node.query("SELECT n FROM t ORDER BY rowid", ()).await.unwrap();
    rows.iter().map(|row| row[0].as_i64().unwrap()).collect()
}

/// Inserts 1, 2, 3 and so on until `stop` is set, and returns the last number.
async fn insert_until(node: Node, is_queued: bool, stop: Arc<AtomicBool>) -> i64 {
    let mut last = 0;
    let mut queued = std::collections::VecDeque::new();
    while !stop.load(Ordering::Relaxed) {
        last += 1;
        if !is_queued {
            assert_eq!(node.execute(INSERT, params![last]).await.unwrap().last_insert_rowid, last);
            continue;
        }
        queued.push_back(node.enqueue(INSERT, params![last]).await.unwrap());
        if queued.len() > 20 {
            queued.pop_front().unwrap().wait().await.unwrap();
        }
    }
    node.flush(None).await.unwrap();
    last
}

async fn wait_for_more_rows(node: &Node) {
    let before = numbers(node).await.len();
    eventually("more rows", || async { (numbers(node).await.len() > before).then_some(()) }).await;
}

/// Ends an owner in each of the given ways while a client writes. Other processes succeed it if
/// `client_only` is set.
async fn write_across(ends: &[fn(Child)], client_only: bool, is_queued: bool) {
    let dir = tempfile::tempdir().unwrap();
    let mut owner = Some(Child::open(dir.path()));
    let node = Node::open(config(dir.path()).client_only(client_only)).await.unwrap();
    node.execute("CREATE TABLE t(n)", ()).await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(insert_until(node.clone(), is_queued, stop.clone()));
    wait_for_more_rows(&node).await;
    for end in ends {
        let successor = client_only.then(|| Child::open(dir.path()));
        end(std::mem::replace(&mut owner, successor).unwrap());
        wait_for_more_rows(&node).await;
    }
    stop.store(true, Ordering::Relaxed);
    let last = writer.await.unwrap();
    assert_eq!(numbers(&node).await, (1..=last).collect::<Vec<_>>());
    assert_eq!(node.is_owner(), !client_only);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_applied_once_across_owners() {
    write_across(&[Child::kill, Child::close, Child::kill], true, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_writes_keep_their_order_across_owners() {
    write_across(&[Child::kill, Child::close, Child::kill], true, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_when_their_process_takes_over() {
    for is_queued in [false, true] {
        write_across(&[Child::kill], false, is_queued).await;
    }
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_write_to_a_lost_owner_has_an_unknown_effect() {
    use std::time::Duration;

    let dir = tempfile::tempdir().unwrap();
    let owner = Child::open(dir.path());
    let node = Node::open(config(dir.path()).client_only(true)).await.unwrap();
    let options = WriteOptions { timeout: Some(Duration::from_millis(500)), key: None };
    let write = || node.execute_with("CREATE TABLE t(n)".into(), options.clone());
    owner.suspend();
    let (sent, ()) = tokio::join!(write(), async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        owner.kill();
    });
    assert_eq!(sent.unwrap_err().code().as_str(), "TIMEOUT_MAYBE_APPLIED");
    assert!(!write().await.unwrap_err().maybe_applied(), "no owner has received this one");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn grouped_writes_fail_independently_and_closing_drains_the_queue() {
    let dir = tempfile::tempdir().unwrap();
    let node = client_of(dir.path()).await;
    node.execute("CREATE TABLE t(n UNIQUE)", ()).await.unwrap();
    let insert = |n: i64| Statement::new(INSERT, params![n]);
    let key = Some("first".to_owned());
    node.execute_with(insert(1), WriteOptions { timeout: None, key: key.clone() }).await.unwrap();
    let writes = vec![(insert(1), key), (insert(1), None), (insert(2), None)];
    let results = node.execute_each(writes, None).await.unwrap();
    let codes: Vec<_> =
        results.iter().map(|result| Some(result.as_ref().err()?.code().as_str())).collect();
    assert_eq!(codes, [None, Some("SQLITE_CONSTRAINT_UNIQUE"), None]);

    node.enqueue(INSERT, params![3]).await.unwrap();
    node.close().await.unwrap();
    let node = client_of(dir.path()).await;
    assert_eq!(numbers(&node).await, [1, 2, 3]);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_runs_migrations_and_scripts() {
    let dir = tempfile::tempdir().unwrap();
    let node = client_of(dir.path()).await;
    for expected in [1, 0] {
        let migrations = vec![Migration::sql(1, "create", "CREATE TABLE t(n)")];
        let report = node.migrate(migrations, Default::default()).await.unwrap();
        assert_eq!(report.applied.len(), expected);
    }
    let script = "BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT n FROM t;
        BEGIN; INSERT INTO t VALUES (2); INSERT INTO missing VALUES (3); COMMIT;";
    let error = node.execute_script(script, WriteOptions::default()).await.unwrap_err();
    assert!(error.message().contains("no such table: missing"), "{error}");
    assert_eq!(numbers(&node).await, [1]);
    node.close().await.unwrap();
}
