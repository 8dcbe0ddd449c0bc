//! Backups are atomic and run concurrently with other work.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite::{
    BackupFormat, BackupOptions, Cancel, Config, ErrorKind, Node, WriteOptions, params,
};

use crate::support::{Cluster, eventually, eventually_sync, integer};

async fn standalone() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::open(Config::new(dir.path().join("node"))).await.expect("it opens");
    node.execute("CREATE TABLE t(a)", ()).await.expect("a table");
    (dir, node)
}

fn overwrite() -> BackupOptions {
    BackupOptions { overwrite: true, ..BackupOptions::default() }
}

/// Queries the file with plain SQLite.
fn integers(path: &Path, sql: &str) -> Vec<i64> {
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY;
    let conn = rusqlite::Connection::open_with_flags(path, flags).expect("a database");
    let sound: String =
        conn.query_row("PRAGMA integrity_check", [], |row| row.get(0)).expect("it is checked");
    assert_eq!(sound, "ok");
    let mut statement = conn.prepare(sql).expect("a query");
    let rows = statement.query_map([], |row| row.get(0)).expect("rows");
    rows.map(|row| row.expect("a row")).collect()
}

/// The directory's entries, except the node's data directory.
fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry"));
    let mut names: Vec<String> =
        entries.map(|e| e.file_name().into_string().expect("a name")).collect();
    names.retain(|name| name != "node");
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_backups_end_exactly_at_their_index() {
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a INTEGER PRIMARY KEY, b)", ()).await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..9)
        .map(|writer| {
            let node = cluster.nodes[writer % 3].clone();
            let stop = stop.clone();
            tokio::spawn(async move {
                let mut written = Vec::new();
                while !stop.load(Ordering::Relaxed) {
                    let a = (written.len() * 9 + writer) as i64;
                    let insert = "INSERT INTO t VALUES (?, hex(randomblob(300)))";
                    let done = node.execute(insert, params![a]).await.expect("it is written");
                    written.push((done.index, a));
                }
                written
            })
        })
        .collect();
    let mut made = Vec::new();
    for i in 0..9 {
        let node = &cluster.nodes[i % 3];
        let path = cluster.dir.path().join(format!("{i}.db"));
        let seen =
            node.execute("INSERT INTO t(a) VALUES (?)", params![-1 - i as i64]).await.unwrap();
        let vacuum = i % 2 == 1;
        let backup =
            node.backup(&path, BackupOptions { vacuum, ..Default::default() }).await.unwrap();
        assert!(backup.index >= seen.index, "it lacks what this handle has written");
        assert_eq!(backup.bytes, fs::metadata(&path).unwrap().len());
        made.push((path, backup.index));
    }
    stop.store(true, Ordering::Relaxed);
    let mut written = Vec::new();
    for writer in writers {
        written.extend(writer.await.expect("a writer"));
    }
    for (path, index) in made {
        let mut expected: Vec<i64> =
            written.iter().filter(|(at, _)| *at <= index).map(|(_, a)| *a).collect();
        expected.sort();
        assert_eq!(integers(&path, "SELECT a FROM t WHERE a >= 0 ORDER BY a"), expected);
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_never_overwrites_data_by_accident() {
    let (dir, node) = standalone().await;
    let path = |name: &str| dir.path().join(name);
    fs::create_dir(path("folder")).unwrap();
    fs::write(path("mine.txt"), "mine").unwrap();
    fs::write(path("other.db-wal"), "frames").unwrap();
    let refused = [
        ("folder", "CONFIG_INVALID"),
        ("none/backup.db", "CONFIG_INVALID"),
        ("mine.txt/backup.db", "CONFIG_INVALID"),
        ("node/backup.db", "CONFIG_INVALID"),
        ("node/main.db", "CONFIG_INVALID"),
        ("other.db", "CONFIG_INVALID"),
        ("mine.txt", "CONFIG_EXISTS"),
    ];
    for (name, code) in refused {
        let error = node.backup(path(name), BackupOptions::default()).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.code().as_str()),
            (ErrorKind::Config, code),
            "{name}: {error}"
        );
        if code == "CONFIG_INVALID" {
            assert_eq!(
                node.backup(path(name), overwrite()).await.unwrap_err().code().as_str(),
                code
            );
        }
    }
    assert_eq!(names(dir.path()), ["folder", "mine.txt", "other.db-wal"]);
    assert_eq!(fs::read(path("mine.txt")).unwrap(), b"mine");
    // An explicit overwrite is honored.
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    node.backup(path("mine.txt"), overwrite()).await.unwrap();
    assert_eq!(integers(&path("mine.txt"), "SELECT a FROM t"), [1]);
    assert_eq!(names(dir.path()), ["folder", "mine.txt", "other.db-wal"]);
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = fs::metadata(path("mine.txt")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_of_a_node_in_memory_fills_another_node() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    let script = "CREATE TABLE t(a, b); CREATE VIRTUAL TABLE f USING fts5(word);
                  CREATE VIRTUAL TABLE r USING rtree(id, x0, x1); PRAGMA user_version = 5;
                  INSERT INTO t VALUES (1, 'it''s'), (2, x'00'); INSERT INTO f VALUES ('quorum');
                  INSERT INTO r VALUES (3, 0.5, 1.5); DELETE FROM t WHERE a = 1";
    node.execute_script(script, WriteOptions::default()).await.unwrap();
    let path = dir.path().join("dump.sql");
    let options = BackupOptions { format: BackupFormat::Sql, ..BackupOptions::default() };
    let made = node.backup(&path, options).await.unwrap();
    assert_eq!(made.index, node.status().unwrap().applied_index);
    node.close().await.unwrap();

    let other = Node::open(Config::new(":memory:")).await.unwrap();
    other.execute_script_file(&path, WriteOptions::default()).await.unwrap();
    let sql = "SELECT (SELECT rowid FROM t WHERE b = x'00') * 1000 + (SELECT count(*) FROM f('quorum')) * 100
               + (SELECT id FROM r) * 10 + (SELECT user_version FROM pragma_user_version)";
    assert_eq!(integer(&other.query(sql, ()).await.unwrap()), 2135);
    other.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_backup_leaves_no_files() {
    let (dir, node) = standalone().await;
    node.execute("INSERT INTO t VALUES (zeroblob(8000000))", ()).await.unwrap();
    let path = dir.path().join("backup.db");
    let cancel = Cancel::new();
    cancel.cancel();
    let options = BackupOptions { cancel: Some(cancel), ..BackupOptions::default() };
    assert_eq!(node.backup(&path, options).await.unwrap_err().code().as_str(), "CANCELLED");
    // Dropped in the middle.
    let partial = dir.path().join("backup.db.quorumlite-partial");
    tokio::select! {
        biased;
        () = eventually("it has begun", async || partial.exists().then_some(())) => {}
        made = node.backup(&path, BackupOptions::default()) => { made.unwrap(); }
    }
    eventually("its folder goes", async || (!partial.exists()).then_some(())).await;
    node.close().await.unwrap();
    let closed = node.backup(dir.path().join("late.db"), BackupOptions::default()).await;
    assert_eq!(closed.unwrap_err().kind(), ErrorKind::Closed);
    assert!(!dir.path().join("late.db").exists());
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_reported_and_keeps_the_previous_backup() {
    let (dir, node) = standalone().await;
    let small = dir.path().join("small");
    let Some(_mounted) = crate::support::small_disk::SmallDisk::mount(small.clone(), 4) else {
        return;
    };
    let path = small.join("backup.db");
    node.backup(&path, BackupOptions::default()).await.unwrap();
    node.execute("INSERT INTO t VALUES (zeroblob(8000000))", ()).await.unwrap();
    for format in [BackupFormat::Sqlite, BackupFormat::Sql] {
        let error = node.backup(&path, BackupOptions { format, ..overwrite() }).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.code().as_str()),
            (ErrorKind::Unavailable, "BACKUP_FAILED")
        );
        assert!(error.message().contains("free space"), "{error}");
    }
    assert_eq!(names(&small), ["backup.db"]);
    assert_eq!(integers(&path, "SELECT count(*) FROM t"), [0]);
    node.execute("INSERT INTO t VALUES (1)", ()).await.expect("the node goes on");
    node.close().await.unwrap();
}

const CHILD: &str = "QUORUMLITE_BACKUP_CHILD";
const KILLS: u64 = 15;

/// The child process, not a test. It writes and makes backups until it is killed.
#[test]
fn child_makes_backups() {
    let Ok(dir) = std::env::var(CHILD) else { return };
    let dir = PathBuf::from(dir);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let node = Node::open(Config::new(dir.join("node"))).await.expect("it opens");
        let tables = "CREATE TABLE IF NOT EXISTS a(n, b); CREATE TABLE IF NOT EXISTS b(n, b);";
        node.execute_script(tables, WriteOptions::default()).await.expect("two tables");
        let writer = node.clone();
        tokio::spawn(async move {
            loop {
                let both =
                    ["a", "b"].map(|t| format!("INSERT INTO {t} VALUES (1, randomblob(20000))"));
                writer
                    .execute_batch(both.map(|sql| (sql, params![])))
                    .await
                    .expect("it is written");
            }
        });
        for vacuum in [false, true].into_iter().cycle() {
            let options = BackupOptions { vacuum, ..overwrite() };
            node.backup(dir.join("backup.db"), options).await.expect("a backup");
        }
    });
}

#[test]
fn a_kill_leaves_the_previous_backup_or_a_complete_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup.db");
    for kill in 0..KILLS {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["backup::child_makes_backups", "--exact", "--nocapture"])
            .env(CHILD, dir.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let partial = dir.path().join("backup.db.quorumlite-partial");
        let before = fs::metadata(&path).and_then(|found| found.modified()).ok();
        eventually_sync("another backup is there", || {
            let now = fs::metadata(&path).and_then(|found| found.modified()).ok();
            (now != before && partial.exists()).then_some(())
        });
        // Kill it during one of the next backups.
        std::thread::sleep(Duration::from_micros(kill * 4_637 % 40_000));
        child.kill().unwrap();
        child.wait().unwrap();
        let pairs = "SELECT (SELECT count(*) FROM a) - (SELECT count(*) FROM b)";
        assert_eq!(integers(&path, pairs), [0]);
    }
    // The next backup removes leftover files.
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
        node.backup(&path, overwrite()).await.unwrap();
        node.close().await.unwrap();
    });
    assert_eq!(names(dir.path()), ["backup.db"]);
}
