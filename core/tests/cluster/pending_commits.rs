//! The write lock passes on before a commit is decided. The next holder must learn nothing from one
//! that fails, and must not fail because of its limits or its deadline.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite::driver::SQLITE_IOERR_COMMIT_UNKNOWN;
use quorumlite::{Config, Consistency, Node};
use quorumlite_base::error::ConflictCause;
use rusqlite::Connection;
use tokio::task::spawn_blocking;

use crate::support::partitions::Partitions;
use crate::support::sessions::{assert_waits, connect, fails, number, run};
use crate::support::{driver, eventually};

const CREATE: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)";
const MAX_BYTES: u64 = 50_000;

/// The second insert begins with `begin`, or is a single write without that.
async fn insert_after_a_commit_that_a_failover_loses(begin: Option<&str>) {
    let cluster = Partitions::start(|_, config| config).await;
    let node = &cluster.nodes[0];
    node.execute(CREATE, ()).await.unwrap();
    let first = connect(node).await;
    let second = connect(node).await;
    run(&first, "BEGIN; INSERT INTO t VALUES (1, 'first')").await;
    let sql = "INSERT INTO t VALUES (1, 'second')";
    {
        let mut insert = pin!(async {
            let Some(begin) = begin else { return drop(node.execute(sql, ()).await.unwrap()) };
            run(&second, begin).await;
            if second.in_transaction() {
                // It has waited for the pending row, so its transaction cannot go on.
                assert_eq!(
                    fails(&second, sql).await.conflict_cause(),
                    Some(ConflictCause::StaleBase)
                );
                _ = second.execute("ROLLBACK", ()).await;
            }
            run(&second, sql).await;
        });
        assert_waits(&mut insert).await;
        let failover = async {
            cluster.replace_leader().await;
            cluster.nodes[1].execute("INSERT INTO t VALUES (2, 'other')", ()).await.unwrap();
            cluster.heal();
        };
        let (_, error, _) = tokio::join!(biased; failover, fails(&first, "COMMIT"), insert);
        assert_eq!(error.code().as_str(), "CONFLICT");
        assert_eq!(error.conflict_cause(), Some(ConflictCause::StaleBase));
    }
    assert_eq!(number(&second, "SELECT sum(v = 'second') FROM t").await, 1);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_insert_gets_no_uniqueness_error_for_a_row_whose_commit_fails() {
    tokio::join!(
        Box::pin(insert_after_a_commit_that_a_failover_loses(Some("BEGIN"))),
        Box::pin(insert_after_a_commit_that_a_failover_loses(Some("SELECT 1"))),
        Box::pin(insert_after_a_commit_that_a_failover_loses(None)),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drivers_retry_learns_nothing_from_a_commit_that_a_failover_loses() {
    const INSERT: &str = "INSERT INTO t VALUES (1, 'paid')";
    let cluster = Partitions::start(|_, config| config).await;
    let node = &cluster.nodes[0];
    node.execute(CREATE, ()).await.unwrap();
    let [db, other] = [(); 2].map(|()| driver::open(node));
    // The first commit of a driver may change the header, and would then keep the lock.
    db.execute_batch(&format!("INSERT INTO t VALUES (0, 0); BEGIN IMMEDIATE; {INSERT}")).unwrap();
    cluster.hold_back(|packet| packet.from == 0);
    time_out(&db, node);

    driver::set_options(&other, node, Consistency::None, Duration::from_millis(50));
    for db in [&db, &other] {
        db.busy_timeout(Duration::from_millis(50)).unwrap();
        for sql in [INSERT, "BEGIN IMMEDIATE; SELECT v FROM t WHERE id = 1"] {
            let error = db.execute_batch(sql).expect_err(sql);
            assert_ne!(error.sqlite_error_code(), Some(rusqlite::ErrorCode::ConstraintViolation));
        }
    }
    cluster.replace_leader().await;
    cluster.nodes[1].execute("INSERT INTO t VALUES (2, 'other')", ()).await.unwrap();
    cluster.heal();
    eventually("a retry that succeeds", || async { driver::open(node).execute_batch(INSERT).ok() })
        .await;
    drop([db, other]);
    cluster.close().await;
}

/// Updates a row on three threads, while a fourth keeps exceeding the limit.
fn update_beside_oversized_inserts(node: &Node) {
    driver::open(node).execute_batch(&format!("{CREATE}; INSERT INTO t VALUES (1, 0)")).unwrap();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|threads| {
        threads.spawn(|| {
            let db = driver::open(node);
            while !is_done.load(Ordering::Relaxed) {
                let error =
                    db.execute("INSERT INTO t(v) VALUES (randomblob(60000))", []).unwrap_err();
                assert_eq!(error.sqlite_error_code(), Some(rusqlite::ErrorCode::DiskFull));
            }
        });
        let count_failures = || {
            let db = driver::open(node);
            (0..40).filter(|_| db.execute("UPDATE t SET v = v + 1", []).is_err()).count()
        };
        let updaters = [(); 3].map(|()| threads.spawn(count_failures));
        let failures = updaters.map(|updater| updater.join().ok());
        is_done.store(true, Ordering::Relaxed);
        assert_eq!(failures, [Some(0); 3]);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn an_insert_beyond_the_size_limit_fails_no_other_commit() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).max_database_bytes(MAX_BYTES)).await.unwrap();
    update_beside_oversized_inserts(&node);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_checks_the_size_limit_of_the_leader() {
    // The follower's own limit would refuse the table.
    let limits =
        |number, config: Config| config.max_database_bytes([MAX_BYTES, 4096, MAX_BYTES][number]);
    let cluster = Partitions::start(limits).await;
    update_beside_oversized_inserts(&cluster.nodes[1]);
    cluster.close().await;
}

/// Commits with a timeout that the test exceeds.
fn time_out(db: &Connection, node: &Node) {
    driver::set_options(db, node, Consistency::None, Duration::from_millis(50));
    let error = db.execute_batch("COMMIT").unwrap_err();
    assert_eq!(i32::from(error.sqlite_error().unwrap().extended_code), SQLITE_IOERR_COMMIT_UNKNOWN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_ends_only_the_wait_of_its_own_caller() {
    let cluster = Partitions::start(|_, config| config).await;
    let node = &cluster.nodes[1];
    // Each writer has a page of its own, so none waits for the commit before it.
    for table in ["a", "b", "c"] {
        let create = format!("CREATE TABLE {table} AS SELECT zeroblob(3000) AS v");
        node.execute(create, ()).await.unwrap();
    }
    let [first, patient, last] = [(); 3].map(|()| driver::open(node));
    let update = |table| format!("BEGIN IMMEDIATE; UPDATE {table} SET v = randomblob(3000)");
    cluster.hold_back(|packet| packet.from == 1 && packet.bytes > 1400);

    first.execute_batch(&update("a")).unwrap();
    time_out(&first, node);
    patient.execute_batch(&update("b")).unwrap();
    let patient = spawn_blocking(move || patient.execute_batch("COMMIT"));
    last.execute_batch(&update("c")).unwrap();
    time_out(&last, node);
    cluster.heal();

    patient.await.unwrap().expect("the patient caller commits");
    let reader = connect(node).await;
    let changed = "SELECT count(*) FROM (SELECT v FROM a UNION ALL SELECT v FROM b) \
                   WHERE v <> zeroblob(3000)";
    let count = || number(&reader, changed);
    eventually("both rows", || async { (count().await >= 2).then_some(()) }).await;
    drop([first, last]);
    cluster.close().await;
}
