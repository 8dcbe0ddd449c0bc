//! Full disks and the size quota: writes fail with `SQLITE_FULL`, and everything else continues.
//!
//! Mounting needs privileges. Without them those tests report a skip.

#![cfg(target_os = "linux")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorumlite::{
    BackupOptions, Config, Consistency, Error, Node, ProblemCode, SessionOptions, params,
};

use crate::support::process::{Processes, serve, setup};
use crate::support::sessions::number;
use crate::support::small_disk::SmallDisk;
use crate::support::{
    TEST_TIMEOUT, equal_content, eventually, eventually_sync, free_address, integer, member, query,
};

const CREATE: &str = "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, x)";

async fn insert(node: &Node) -> Result<(), Error> {
    node.execute("INSERT INTO t(x) VALUES (?)", params![vec![1; 100_000]]).await.map(drop)
}

fn assert_full(error: &Error) {
    assert_eq!(
        (error.code().as_str(), error.sqlite_code()),
        ("SQLITE_FULL", Some(13)),
        "{error:?}"
    );
    assert!(!error.maybe_applied(), "{error:?}");
}

/// Inserts rows until one is refused, and returns how many were accepted.
async fn fill(node: &Node) -> i64 {
    for rows in 0..1000 {
        if let Err(error) = insert(node).await {
            assert_full(&error);
            return rows;
        }
    }
    panic!("100 MB were accepted");
}

async fn assert_rows(node: &Node, expected: i64) {
    for level in [
        Consistency::Linearizable,
        Consistency::Acknowledged,
        Consistency::Session,
        Consistency::None,
    ] {
        let rows = query(node, "SELECT count(*) FROM t WHERE length(x) = 100000", level).await;
        assert_eq!(integer(&rows.unwrap()), expected, "{level:?}");
    }
}

/// Deleting data makes room for writes, by the runbook's way that needs no space for overwriting.
async fn assert_recovers(node: &Node) {
    let session = node.session(SessionOptions::default()).unwrap();
    session.execute("PRAGMA secure_delete = FAST", ()).await.unwrap();
    session.execute("DELETE FROM t WHERE id > 1", ()).await.unwrap();
    drop(session);
    eventually("writes resume", || async { insert(node).await.ok() }).await;
    assert_rows(node, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quota_refuses_growth_but_not_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).max_database_bytes(1_000_000)).await.unwrap();
    node.execute(CREATE, ()).await.unwrap();
    assert_eq!(node.status().unwrap().problem(ProblemCode::LowSpace), None);
    let rows = fill(&node).await;
    assert!((8..=9).contains(&rows), "{rows}");
    assert!(
        node.status()
            .unwrap()
            .problem(ProblemCode::LowSpace)
            .unwrap()
            .contains("max_database_bytes")
    );
    node.execute(CREATE, ()).await.unwrap();
    let copy = node.execute("CREATE TABLE IF NOT EXISTS u AS SELECT * FROM t", ()).await;
    assert_full(&copy.unwrap_err());
    assert_rows(&node, rows).await;
    node.execute("DELETE FROM t WHERE id > 1", ()).await.unwrap();
    assert_recovers(&node).await;
    node.execute("VACUUM", ()).await.unwrap();
    assert_eq!(node.status().unwrap().problem(ProblemCode::LowSpace), None);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_restarts_on_a_disk_that_another_program_filled() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_disk) = SmallDisk::mount(dir.path().to_owned(), 32) else { return };
    let data = dir.path().join("node");
    let node = Node::open(Config::new(&data)).await.unwrap();
    node.execute(CREATE, ()).await.unwrap();
    for _ in 0..10 {
        insert(&node).await.unwrap();
    }
    let sql = "INSERT INTO t(x) SELECT zeroblob(1700000) FROM t";
    assert_full(&node.execute(sql, ()).await.unwrap_err());
    eventually("a ballast", || async { data.join("quorumlite.ballast").metadata().ok() }).await;

    node.close().await.unwrap();
    fs::write(dir.path().join("filler"), vec![1; 32 << 20]).unwrap_err();

    let node = Node::open(Config::new(&data)).await.unwrap();
    assert_full(&insert(&node).await.unwrap_err());
    assert!(node.status().unwrap().problem(ProblemCode::LowSpace).is_some());
    assert_rows(&node, 10).await;
    node.backup_to(std::io::sink(), BackupOptions::default()).await.unwrap();
    assert_recovers(&node).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_node_refuses_small_changes_to_more_pages_than_its_wal_can_take() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_disk) = SmallDisk::mount(dir.path().to_owned(), 64) else { return };
    let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
    node.execute("CREATE TABLE t(n, x)", ()).await.unwrap();
    let sql = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2500) \
               INSERT INTO t SELECT 2, zeroblob(3000) FROM n";
    node.execute(sql, ()).await.unwrap();
    let session = node.session(SessionOptions::default()).unwrap();
    session.execute("PRAGMA wal_checkpoint(TRUNCATE)", ()).await.unwrap();
    let mut filler = fs::File::create(dir.path().join("filler")).unwrap();
    std::io::copy(&mut std::io::repeat(1), &mut filler).unwrap_err();
    filler.set_len(filler.metadata().unwrap().len() - (4 << 20)).unwrap();

    assert_full(&node.execute("UPDATE t SET n = 3", ()).await.unwrap_err());
    node.execute("UPDATE t SET n = 3 WHERE rowid <= 100", ()).await.unwrap();
    assert_eq!(integer(&node.query("SELECT sum(n) FROM t", ()).await.unwrap()), 5100);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_database_is_read_and_emptied_on_a_disk_that_another_program_filled() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_disk) = SmallDisk::mount(dir.path().to_owned(), 64) else { return };
    let data = dir.path().join("node");
    let node = Node::open(Config::new(&data)).await.unwrap();
    let tenant = node.create_database("ann", None).await.unwrap();
    tenant.execute("CREATE TABLE t AS SELECT zeroblob(20000) AS x", ()).await.unwrap();
    eventually("a ballast", || async { data.join("quorumlite.ballast").metadata().ok() }).await;
    let is_closed = || {
        let mut files = fs::read_dir(data.join("databases")).unwrap().flatten();
        !files.any(|file| file.file_name().to_string_lossy().ends_with("-shm"))
    };
    eventually("the database is closed", || async { is_closed().then_some(()) }).await;
    fs::write(dir.path().join("filler"), vec![1; 64 << 20]).unwrap_err();

    assert_eq!(integer(&tenant.query("SELECT count(*) FROM t", ()).await.unwrap()), 1);
    assert_eq!(tenant.execute("DELETE FROM t", ()).await.unwrap().rows_affected, 1);
    node.close().await.unwrap();
}

/// Opens a cluster whose nodes have disks of these sizes.
async fn cluster(
    dir: &Path,
    megabytes: &[u32],
) -> Option<(Vec<SmallDisk>, Vec<Config>, Vec<Node>)> {
    let mut disks = Vec::new();
    let mut configs = Vec::new();
    let mut nodes = Vec::new();
    let first = free_address();
    for (i, size) in megabytes.iter().enumerate() {
        let place = dir.join(i.to_string());
        disks.push(SmallDisk::mount(place.clone(), *size)?);
        let config = match i {
            0 => member(&place, "n0", &first, &[]),
            _ => member(&place, &format!("n{i}"), &free_address(), &[&first]),
        };
        nodes.push(Node::open(config.clone()).await.unwrap());
        configs.push(config);
    }
    nodes[0].execute(CREATE, ()).await.unwrap();
    Some((disks, configs, nodes))
}

async fn close(nodes: &[Node]) {
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in nodes {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_without_space_for_its_log_reports_that_and_blocks_no_writer() {
    let dir = tempfile::tempdir().unwrap();
    let Some((disks, _, nodes)) = cluster(dir.path(), &[200, 200, 32]).await else { return };
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    fs::write(dir.path().join("2/filler"), vec![1; 32 << 20]).unwrap_err();
    // This is more than the ballast and the WAL can provide.
    nodes[0].execute("INSERT INTO t(x) VALUES (randomblob(3 << 20))", ()).await.unwrap();
    let reason =
        || nodes[2].status().unwrap().not_serving.filter(|reason| reason.contains("disk is full"));
    eventually("the follower reports its disk", || async { reason() }).await;
    // The answer to an earlier ping may arrive last.
    let status = eventually("another member reports it", || async {
        nodes[1].members().await.unwrap();
        let status = nodes[1].status().unwrap();
        status
            .problem(ProblemCode::LowSpace)?
            .starts_with("on n2, the disk is full")
            .then_some(status)
    })
    .await;
    assert!(status.problem(ProblemCode::NoFailover).unwrap().contains("n2"));
    let metrics = nodes[1].metrics_text().unwrap();
    assert!(metrics.contains("failures_tolerated{node=\"n1\"} 0"));
    assert!(metrics.contains("problems{node=\"n1\",code=\"LOW_SPACE\"} 1"), "{metrics}");

    // At this level, the transaction asks for the write lock without catching up first.
    let options = SessionOptions { consistency: Some(Consistency::None), ..Default::default() };
    let session = nodes[2].session(options).unwrap();
    let others = async {
        for node in nodes[..2].iter().cycle().take(30) {
            node.execute("DELETE FROM t WHERE id = 0", ()).await.unwrap();
        }
        disks[2].set("size=200m", 0).unwrap();
    };
    tokio::join!(session.execute("BEGIN IMMEDIATE", ()), others).0.unwrap();
    session.execute("ROLLBACK", ()).await.unwrap();
    assert_eq!(reason(), None);
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_wal_cannot_grow_hands_over_and_fails_no_write() {
    let dir = tempfile::tempdir().unwrap();
    let Some((disks, _, nodes)) = cluster(dir.path(), &[32, 200, 200]).await else { return };
    insert(&nodes[0]).await.unwrap();
    // The snapshot keeps the WAL from being rewound. The update is small in the log, and adds no
    // page.
    let reader = nodes[0].session(SessionOptions::default()).unwrap();
    // After an earlier checkpoint, the WAL could reuse the space that it has.
    reader.execute("PRAGMA wal_checkpoint(TRUNCATE)", ()).await.unwrap();
    reader.execute("BEGIN", ()).await.unwrap();
    reader.execute("SELECT count(*) FROM t", ()).await.unwrap();
    let mut filler = fs::File::create(dir.path().join("0/filler")).unwrap();
    // The node resumes whenever it has freed some space, until the filler has taken that too.
    let is_paused = |status: quorumlite::Status| {
        status.state == "follower"
            && status.not_serving.is_some_and(|reason| reason.contains("disk is full"))
    };
    let mut updates = 0;
    while updates < 20 || !is_paused(nodes[0].status().unwrap()) {
        assert!(updates < 200, "the node has not paused");
        std::io::copy(&mut std::io::repeat(1), &mut filler).unwrap_err();
        nodes[1].execute("UPDATE t SET id = id + 1", ()).await.unwrap();
        updates += 1;
    }

    drop(reader);
    disks[0].set("size=200m", 0).unwrap();
    eventually("it resumes", || async {
        nodes[0].status().ok().filter(|s| s.not_serving.is_none())
    })
    .await;
    let id = query(&nodes[0], "SELECT id FROM t", Consistency::Linearizable).await;
    assert_eq!(integer(&id.unwrap()), 1 + updates);
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_reads_what_it_has_while_a_commit_does_not_fit_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let Some((disks, configs, mut nodes)) = cluster(dir.path(), &[200, 200, 12]).await else {
        return;
    };
    assert_rows(&nodes[2], 0).await;
    // Zeros are small in the log.
    let sql = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 150) \
               INSERT INTO t(x) SELECT zeroblob(100000) FROM n";
    nodes[0].execute(sql, ()).await.unwrap();
    for level in [Consistency::Session, Consistency::None] {
        let is_paused =
            || nodes[2].status().unwrap().not_serving?.contains("is full").then_some(());
        eventually("it pauses", || async { is_paused() }).await;
        let rows = query(&nodes[2], "SELECT count(*) FROM t", level).await;
        assert_eq!(integer(&rows.unwrap()), 0);
        nodes[2].close().await.unwrap();
        nodes[2] = Node::open(configs[2].clone()).await.unwrap();
    }
    disks[2].set("size=200m", 0).unwrap();
    assert_rows(&nodes[2], 150).await;
    close(&nodes).await;
}

/// Another program fills the disks of both followers, until they have only `bytes` free.
async fn leave_followers_free(dir: &Path, nodes: &[Node], bytes: u64) {
    let leader = &nodes[0];
    // A later checkpoint would take some of the space.
    for follower in &nodes[1..] {
        let session = follower.session(SessionOptions::default()).unwrap();
        let is_busy = || number(&session, "PRAGMA wal_checkpoint(TRUNCATE)");
        eventually("a checkpoint", || async { (is_busy().await == 0).then_some(()) }).await;
    }
    fs::write(dir.join("0/filler"), vec![1; 4 << 20]).unwrap();
    let leave_free = |bytes| {
        for name in ["1/filler", "2/filler"] {
            let mut filler =
                fs::File::options().create(true).append(true).open(dir.join(name)).unwrap();
            std::io::copy(&mut std::io::repeat(1), &mut filler).unwrap_err();
            filler.set_len(filler.metadata().unwrap().len() - bytes).unwrap();
        }
    };
    leave_free(3 << 20);
    eventually("the leader knows of the shortage", || async {
        leader.members().await.unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
        leader.execute("INSERT INTO t(x) VALUES (zeroblob(5000))", ()).await.err()
    })
    .await;
    leave_free(bytes);
    // A leader that has gained space refuses no write by its last poll of the others.
    fs::remove_file(dir.join("0/filler")).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_delete_that_fits_in_the_wals_succeeds_while_no_data_can_be_added() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_disks, _, nodes)) = cluster(dir.path(), &[200, 128, 128]).await else { return };
    let sql = "CREATE TABLE large AS WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 32) \
               SELECT zeroblob(98000) FROM n";
    nodes[0].execute(sql, ()).await.unwrap();
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    leave_followers_free(dir.path(), &nodes, 8 << 20).await;

    assert_full(&insert(&nodes[0]).await.unwrap_err());
    // It changes a few bytes in each of 3 MiB of pages, and so is small in the log.
    assert_eq!(nodes[1].execute("DELETE FROM large", ()).await.unwrap().rows_affected, 32);
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vacuum_that_does_not_fit_in_the_wals_of_a_majority_fails_alone() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_disks, _, nodes)) = cluster(dir.path(), &[200, 64, 64]).await else { return };
    // VACUUM moves all these pages, and they compress well in the log.
    let sql = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 80) \
               INSERT INTO t(x) SELECT replace(hex(zeroblob(14000)), '00', 'abcdefg') FROM n";
    nodes[0].execute_batch([sql, "CREATE TABLE small AS SELECT 1"]).await.unwrap();
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    leave_followers_free(dir.path(), &nodes, 6 << 20).await;

    assert_full(&nodes[0].execute("VACUUM", ()).await.unwrap_err());
    assert_eq!(nodes[1].execute("DELETE FROM small", ()).await.unwrap().rows_affected, 1);
    close(&nodes).await;
}

async fn update_that_fits_nowhere(megabytes: &[u32]) {
    let rows = 320;
    let dir = tempfile::tempdir().unwrap();
    let Some((_disks, configs, mut nodes)) = cluster(dir.path(), megabytes).await else { return };
    let last = nodes.len() - 1;
    for _ in 0..rows {
        insert(&nodes[0]).await.unwrap();
    }
    let update = nodes[last].execute("UPDATE t SET x = randomblob(99999)", ()).await.unwrap_err();
    assert_full(&update);

    let more = fill(&nodes[last]).await;
    assert!(more > 0);
    for (node, config) in nodes.iter_mut().zip(configs) {
        node.close().await.unwrap();
        *node = Node::open(config).await.unwrap();
        assert_rows(node, rows + more).await;
    }
    nodes[last].backup(dir.path().join("backup"), BackupOptions::default()).await.unwrap();
    assert_recovers(&nodes[last]).await;
    close(&nodes).await;
}

#[test]
#[ignore = "slow"]
fn outbox_writes_that_generate_large_rows_wait_for_space() {
    const TEST: &str = "full_disk::outbox_writes_that_generate_large_rows_wait_for_space";
    if let Some(config) = setup() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let node = runtime.block_on(Node::open(config)).unwrap();
        return serve(|order| runtime.block_on(use_outbox(&node, order)));
    }
    let mut all = Processes::prepare(TEST, 3);
    let mount = |name| SmallDisk::mount(all.dir.path().join(name), 16);
    let Some(disks) = ["n1", "n2", "n3"].map(mount).into_iter().collect::<Option<Vec<_>>>() else {
        return;
    };
    for i in 0..3 {
        all.open(i);
    }
    let ask = |all: &mut Processes, order| all.members[2].as_mut().unwrap().ask(order);
    ask(&mut all, "add");
    // The writes before the first large one fit.
    eventually_sync("a large write waits", || {
        let counts = ask(&mut all, "count");
        assert!(counts.ends_with(" 0 rejected"), "{counts}");
        (counts.starts_with("191 pending") && ask(&mut all, "flush").contains("SQLITE_FULL"))
            .then_some(())
    });
    // Each attempt pauses all writers.
    eventually_sync("flushing causes no attempts", || {
        let before = ask(&mut all, "index");
        (0..15).for_each(|_| _ = ask(&mut all, "flush"));
        (ask(&mut all, "index") == before).then_some(())
    });
    all.kill(2);
    for disk in disks.iter() {
        disk.set("size=200m", 0).unwrap();
    }
    all.open(2);
    assert_eq!(ask(&mut all, "finish"), "200 rows in order");
    assert_eq!(ask(&mut all, "count"), "0 pending, 0 rejected");
}

async fn use_outbox(node: &Node, order: &[&str]) -> String {
    let outbox = node.outbox();
    match order {
        ["add"] => {
            node.execute(CREATE, ()).await.unwrap();
            // The write lock holds the outbox back, so that the writes are sent as one group.
            let session = node.session(SessionOptions::default()).unwrap();
            session.execute("BEGIN IMMEDIATE", ()).await.unwrap();
            for i in 1..=200 {
                let bytes = if i % 100 == 10 { 15_000_000 } else { 10 };
                let sql = "INSERT INTO t(x) VALUES (? || zeroblob(?))";
                outbox.add(sql, params![format!("{i} "), bytes]).await.unwrap();
            }
            session.execute("ROLLBACK", ()).await.unwrap();
            String::new()
        }
        ["count"] => {
            let pending = outbox.pending().await.unwrap().len();
            format!("{pending} pending, {} rejected", outbox.rejected().await.unwrap().len())
        }
        ["index"] => node.status().unwrap().last_log_index.to_string(),
        ["flush"] => outbox.flush(Some(Duration::from_millis(100))).await.unwrap_err().to_string(),
        _ => {
            outbox.flush(Some(TEST_TIMEOUT)).await.unwrap();
            let sql = "SELECT count(*) FROM t WHERE CAST(x AS INTEGER) = id";
            format!("{} rows in order", integer(&node.query(sql, ()).await.unwrap()))
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn updating_32_mb_on_disks_of_60_mb_fails_alone() {
    update_that_fits_nowhere(&[60]).await;
    update_that_fits_nowhere(&[60; 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_that_runs_out_alone_pauses_and_resumes() {
    let dir = tempfile::tempdir().unwrap();
    let Some((disks, _, nodes)) = cluster(dir.path(), &[12, 200, 200]).await else { return };
    let sql = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 150) \
               INSERT INTO t(x) SELECT zeroblob(100000) FROM n";
    assert_eq!(nodes[1].execute(sql, ()).await.unwrap().rows_affected, 150);
    insert(&nodes[0]).await.unwrap();
    let paused = nodes[0].status().unwrap();
    assert_eq!(paused.state, "follower");
    assert!(paused.problem(ProblemCode::LowSpace).unwrap().contains("paused"));
    let stale = query(&nodes[0], "SELECT count(*) FROM t", Consistency::None).await;
    assert_eq!(integer(&stale.unwrap()), 0);
    let fresh = query(&nodes[1], "SELECT count(*) FROM t", Consistency::Linearizable).await;
    assert_eq!(integer(&fresh.unwrap()), 151);

    // A transaction on the paused node waits without blocking the other writers.
    let session = nodes[0].session(SessionOptions::default()).unwrap();
    let others = async {
        for node in nodes.iter().cycle().take(30) {
            node.execute("DELETE FROM t WHERE id = 0", ()).await.unwrap();
        }
        disks[0].set("size=200m", 0).unwrap();
    };
    tokio::join!(session.execute("BEGIN IMMEDIATE", ()), others).0.unwrap();
    session.execute("ROLLBACK", ()).await.unwrap();
    assert_rows(&nodes[0], 151).await;
    assert_eq!(nodes[0].status().unwrap().not_serving, None);
    close(&nodes).await;
}
