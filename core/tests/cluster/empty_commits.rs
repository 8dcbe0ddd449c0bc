//! A write transaction that changes no page returns only if what it saw is current and
//! acknowledged.

use std::time::Duration;

use quorumlite::{
    Config, Consistency, Node, ReadOptions, Rights, Role, SessionOptions, TransactionMode,
    TransactionOptions,
};

use quorumlite_base::error::Effect;

use crate::support::driver::{self, JOURNAL_MODES};
use crate::support::partitions::Partitions;
use crate::support::sessions::{assert_waits, connect, connect_with, run};
use crate::support::{SECRET, equal_content, eventually, free_address, integer, member, query};

const SHORT: Duration = Duration::from_millis(300);
const COUNT_NEW: &str = "SELECT count(*) FROM t WHERE v = 'new'";

async fn create_table(node: &Node) {
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)", ()).await.unwrap();
    node.execute("INSERT INTO t VALUES (1, 'old'), (2, 'old')", ()).await.unwrap();
}

async fn start() -> Partitions {
    let cluster = Partitions::start(|_, config| config).await;
    create_table(&cluster.nodes[0]).await;
    equal_content(&Vec::from_iter(&cluster.nodes)).await;
    cluster
}

/// The result of [`COUNT_NEW`], if `node` has a read lease.
fn read_with_lease(node: &Node) -> Option<i64> {
    let consistency = Some(Consistency::Acknowledged);
    let options = ReadOptions { consistency, ..ReadOptions::default() };
    node.try_query_blocking(&COUNT_NEW.into(), &options).unwrap().as_ref().map(integer)
}

async fn take_read_lease(node: &Node) {
    eventually("a read lease", || async {
        query(node, COUNT_NEW, Consistency::Acknowledged).await.unwrap();
        read_with_lease(node)
    })
    .await;
}

/// Inserts row 7 three times while another node's insert of it is pending. Returns whether an
/// attempt has seen the row, or `None` if one has not got the write lock or has inserted it.
fn retry_behind_pending_row(node: &Node) -> Option<bool> {
    let lock_wait = Duration::from_secs(5);
    let db = driver::open_with(node, Consistency::Acknowledged, lock_wait);
    db.busy_timeout(lock_wait).unwrap();
    db.execute_batch("BEGIN IMMEDIATE").ok()?;
    // From here on, each attempt waits for the pending commit, and times out.
    driver::set_options(&db, node, Consistency::Acknowledged, SHORT);
    for verb in ["INSERT", "INSERT", "INSERT OR IGNORE"] {
        if db.is_autocommit() {
            db.execute_batch("BEGIN IMMEDIATE").ok()?;
        }
        let inserted = db.execute(&format!("{verb} INTO t VALUES (7, 0)"), []);
        match inserted.map_err(|error| error.sqlite_error_code()) {
            Ok(0) | Err(Some(rusqlite::ErrorCode::ConstraintViolation)) => return Some(true),
            Ok(_) => return None,
            Err(_) => {}
        }
    }
    Some(false)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pending_row_of_another_node_is_not_taken_for_saved() {
    // A leader that loses large packets soon resigns, on a busy machine before the last attempt.
    eventually("three attempts behind the pending row", || async {
        let cluster = start().await;
        let leader = &cluster.nodes[0];
        let other = connect(&cluster.nodes[1]).await;
        run(&other, "BEGIN IMMEDIATE; INSERT INTO t VALUES (7, randomblob(3000))").await;
        let mut retries = tokio::task::spawn_blocking({
            let leader = leader.clone();
            move || retry_behind_pending_row(&leader)
        });
        assert_waits(&mut retries).await;
        // The leader's heartbeats go on. The lock comes to it with the pending insert.
        cluster.hold_back(|packet| packet.from == 0 && packet.bytes > 1400);
        let insert = tokio::spawn(async move { other.execute("COMMIT", ()).await });
        let has_seen_row = retries.await.unwrap();
        if has_seen_row == Some(true) {
            let count = "SELECT count(*) FROM t WHERE id = 7";
            let rows = query(leader, count, Consistency::None).await.unwrap();
            assert_eq!(integer(&rows), 1, "the driver has seen a row that is not committed");
        }
        cluster.heal();
        _ = insert.await.unwrap();
        cluster.close().await;
        (has_seen_row == Some(false)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_leader_does_not_confirm_its_old_value() {
    let cluster = start().await;
    let timeout = Some(Duration::from_secs(2));
    let options = TransactionOptions {
        mode: Some(TransactionMode::Immediate),
        timeout,
        ..Default::default()
    };
    let transaction = cluster.nodes[0].begin(options).unwrap();
    transaction.query("SELECT 1", ()).await.unwrap();
    cluster.replace_leader().await;
    cluster.nodes[1].execute("UPDATE t SET v = 'new'", ()).await.unwrap();

    transaction.execute("UPDATE t SET v = 'old'", ()).await.unwrap();
    let error = transaction.commit().await.expect_err("the value is 'new'");
    assert_eq!(error.effect(), Effect::None, "{error}");
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_leader_does_not_confirm_its_old_schema() {
    let cluster = start().await;
    let trigger = "CREATE TRIGGER IF NOT EXISTS h AFTER DELETE ON t BEGIN SELECT 1; END";
    cluster.nodes[0].execute(trigger, ()).await.unwrap();
    let consistency = Some(Consistency::Session);
    let options = SessionOptions { consistency, timeout: Some(SHORT), ..Default::default() };
    let session = cluster.nodes[0].session(options).unwrap();
    cluster.replace_leader().await;
    cluster.nodes[1].execute("ALTER TABLE t RENAME TO u", ()).await.unwrap();

    for sql in [
        "DROP TABLE IF EXISTS u",
        "DROP TRIGGER IF EXISTS g",
        "/* again */ create table if not exists t(a)",
        trigger,
    ] {
        let error = session.execute(sql, ()).await.expect_err(sql);
        assert_eq!(error.effect(), Effect::None, "{error}");

        let options = TransactionOptions {
            mode: Some(TransactionMode::Optimistic),
            consistency: Some(Consistency::Session),
            timeout: Some(SHORT),
            ..Default::default()
        };
        let transaction = cluster.nodes[0].begin(options).unwrap();
        transaction.execute(sql, ()).await.unwrap();
        transaction.commit().await.expect_err(sql);
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_update_waits_for_the_holders_of_read_leases() {
    let cluster = start().await;
    let [leader, follower, holder] = &cluster.nodes[..] else { panic!("three nodes") };
    let first = connect(leader).await;
    let second = connect(follower).await;
    take_read_lease(follower).await;
    take_read_lease(holder).await;
    cluster.hold_back(|packet| packet.from == 2 || packet.to == 2);

    tokio::join!(run(&first, "UPDATE t SET v = 'new'"), async {
        eventually("the first update", || async {
            let rows = query(follower, COUNT_NEW, Consistency::None).await.unwrap();
            (integer(&rows) > 0).then_some(())
        })
        .await;
        run(&second, "BEGIN IMMEDIATE; UPDATE t SET v = 'new'; COMMIT").await;
        assert_ne!(read_with_lease(holder), Some(0), "the holder reads the old value");
    });
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_lease_spares_the_network_except_at_linearizable() {
    let cluster = start().await;
    let follower = &cluster.nodes[1];
    let commits_when_cut_off = async |consistency| {
        let db = driver::open(follower);
        take_read_lease(follower).await;
        // The first transaction learns that the version is acknowledged.
        db.execute_batch("BEGIN IMMEDIATE; COMMIT; BEGIN IMMEDIATE").unwrap();
        driver::set_options(&db, follower, consistency, SHORT);
        cluster.hold_back(|packet| packet.from == 1);
        let committed = db.execute_batch("COMMIT");
        cluster.heal();
        committed.ok()
    };
    // On a busy machine, the lease can expire first.
    eventually("a local commit", || commits_when_cut_off(Consistency::Acknowledged)).await;
    assert_eq!(commits_when_cut_off(Consistency::Linearizable).await, None);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_change_nothing_is_confirmed_and_none_is_logged() {
    let cluster = start().await;
    let follower = &cluster.nodes[1];
    let statements = ["DELETE FROM t WHERE 0", "UPDATE t SET v = 'odd'; UPDATE t SET v = 'old'"];
    for mode in JOURNAL_MODES {
        driver::set_journal_mode(follower, mode);
        for (sql, has_cursor) in statements.into_iter().flat_map(|sql| [(sql, false), (sql, true)])
        {
            let db = driver::open(follower);
            let mut select = db.prepare("SELECT * FROM t").unwrap();
            let mut cursor = select.query([]).unwrap();
            if has_cursor {
                cursor.next().unwrap();
            }
            let before = follower.status().unwrap();
            db.execute_batch(&format!("BEGIN; {sql}; COMMIT; BEGIN; {sql}")).unwrap();
            let after = follower.status().unwrap();
            assert!(after.applied_index == before.applied_index || after.term != before.term);

            driver::set_options(&db, follower, Consistency::Linearizable, SHORT);
            cluster.hold_back(|packet| packet.from == 1);
            assert!(db.execute_batch("COMMIT").is_err(), "{mode}, {sql}, {has_cursor}");
            assert!(db.is_autocommit());
            cluster.heal();
        }
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_an_attached_file_the_result_of_a_commit_is_true() {
    let cluster = start().await;
    let follower = &cluster.nodes[1];
    for mode in JOURNAL_MODES {
        driver::set_journal_mode(follower, mode);
        let db = driver::open(follower);
        let plain = cluster.dir.path().join(mode);
        db.execute("ATTACH ? AS plain", [plain.to_str().unwrap()]).unwrap();
        db.execute_batch("CREATE TABLE plain.u(a); BEGIN IMMEDIATE; INSERT INTO u VALUES (1)")
            .unwrap();
        driver::set_options(&db, follower, Consistency::Linearizable, SHORT);
        cluster.hold_back(|packet| packet.from == 1);
        db.execute_batch("COMMIT").expect("the unchanged file does not fail the other one");

        // The read lease ends before the lease of the write lock.
        driver::set_options(&db, follower, Consistency::Acknowledged, SHORT);
        eventually("no read lease", || async { db.query_row(COUNT_NEW, [], |_| Ok(())).err() })
            .await;
        driver::set_options(&db, follower, Consistency::None, SHORT);
        db.busy_timeout(SHORT).unwrap();
        assert!(
            db.execute_batch("BEGIN IMMEDIATE; UPDATE t SET v = 'old'; COMMIT").is_err(),
            "{mode}"
        );
        cluster.heal();
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_cursor_does_not_keep_the_write_lock() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    create_table(&node).await;
    for mode in JOURNAL_MODES {
        driver::set_journal_mode(&node, mode);
        let db = driver::open(&node);
        let mut select = db.prepare("SELECT * FROM t").unwrap();
        let mut cursor = select.query([]).unwrap();
        cursor.next().unwrap();
        for sql in
            ["BEGIN IMMEDIATE; ROLLBACK", "BEGIN IMMEDIATE; COMMIT", "INSERT INTO t VALUES (1, 0)"]
        {
            assert_eq!(db.execute_batch(sql).is_ok(), sql.starts_with("BEGIN"));
            assert_eq!(node.status().unwrap().write_lock_holder, None, "{mode}: {sql}");
        }
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_device_a_transaction_without_a_write_statement_is_a_read() {
    for (sql, is_read) in [("SELECT * FROM t", true), ("UPDATE t SET v = 'old'", false)] {
        for has_token in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let address = free_address();
            let server = Node::open(member(dir.path(), "server", &address, &[])).await.unwrap();
            create_table(&server).await;
            let config = Config::new(dir.path().join("device")).role(Role::Learner).join([address]);
            let config = if has_token {
                config.token(server.issue_token("phone", Rights::Write, None, None).await.unwrap())
            } else {
                config.secret(SECRET)
            };
            let device = Node::open(config).await.unwrap();
            let options =
                SessionOptions { timeout: Some(Duration::from_secs(2)), ..Default::default() };
            let session = connect_with(&device, options).await;
            run(&session, &format!("BEGIN IMMEDIATE; {sql}")).await;
            server.close().await.unwrap();
            assert_eq!(session.execute("COMMIT", ()).await.is_ok(), is_read, "{sql}, {has_token}");
            device.close().await.unwrap();
        }
    }
}
