//! A rolling upgrade: three processes of one cluster, each replaced by one of another build and
//! back again, while all of them write.
//!
//! `make long-test-upgrade` builds this very file in another revision too, and names the executable
//! in `QUORUMLITE_OTHER_BUILD`; so it may use only what that revision has. Without that variable
//! this only tests a rolling restart. The other revision must speak the same protocol version,
//! which 0.3 does not. `storage/fixtures.rs` tests the files of earlier builds. What changes with a
//! feature version is tested in `cluster/versions.rs`.
//!
//! `make long-test-sqlite-upgrade` names this executable linked with an older SQLite instead. Both
//! builds then write pages for each other, with no step besides the restart.

#![cfg(unix)]

mod support;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorumlite::{Backups, Config, Consistency, Node, Restore, Result, Transaction, params};
use support::{eventually_sync, free_address, integer, member, query};

const CHILD: &str = "QUORUMLITE_UPGRADE_CHILD";
const OTHER: &str = "QUORUMLITE_OTHER_BUILD";
/// Set if the other build must have another version of SQLite.
const OTHER_SQLITE: &str = "QUORUMLITE_OTHER_SQLITE";
/// In each process.
const WRITERS: usize = 6;
const INSERT: &str = "INSERT OR IGNORE INTO t VALUES (?, ?, random(), strftime('%f', 'now'))";

// ---- the child ---------------------------------------------------------------------------------

/// How many writes of each writer were acknowledged, and the codes of calls that failed.
#[derive(Default)]
struct Seen {
    acknowledged: BTreeMap<String, i64>,
    failed: Vec<String>,
}

/// The entry point of the child process, not a test.
#[test]
fn child_node() {
    let Ok(setup) = std::env::var(CHILD) else { return };
    let setup: Vec<&str> = setup.split('|').collect();
    let [dir, id, listen, join, life, store] = setup[..] else { panic!("bad setup") };
    let join: Vec<&str> = join.split(',').filter(|a| !a.is_empty()).collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let opened = runtime.block_on(async {
        let mut config = member(Path::new(dir), id, listen, &join);
        if !store.is_empty() {
            let continuous = Duration::from_millis(10);
            config = config.backups(Backups { continuous, ..Backups::new(store) });
        }
        let node = Node::open(config).await?;
        let table = "CREATE TABLE IF NOT EXISTS t(writer, seq, r, at, PRIMARY KEY (writer, seq))";
        node.execute(table, ()).await.map(|_| node)
    });
    let node = match opened {
        Ok(node) => node,
        Err(e) => return println!("\n= {}: {}", e.code().as_str(), e.message()),
    };
    let seen = Arc::<Mutex<Seen>>::default();
    let write = |w| runtime.spawn(write(node.clone(), format!("{id}-{life}-{w}"), seen.clone()));
    let writers: Vec<_> = (0..WRITERS).map(write).collect();
    println!("\n= open {}", node.status().expect("a status").feature_version);
    for line in std::io::stdin().lock().lines().map_while(|line| line.ok()) {
        let answer = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["written"] => {
                seen.lock().expect("no panic").acknowledged.values().sum::<i64>().to_string()
            }
            ["counts"] => counts(&seen),
            ["sqlite"] => node.status().expect("a status").sqlite_version.to_owned(),
            ["archived"] => node.status().expect("a status").backup_index.to_string(),
            ["stop"] => {
                writers.iter().for_each(tokio::task::JoinHandle::abort);
                "stopped".to_owned()
            }
            ["hash"] => {
                let hash = runtime.block_on(node.content_hash()).expect("a hash");
                format!("{} {}", hash.index, hash.hash)
            }
            ["integrity"] => {
                let rows =
                    runtime.block_on(node.query("PRAGMA integrity_check", ())).expect("a check");
                rows.values()[0][0].as_str().expect("a text").to_owned()
            }
            ["rows", writer, below] => {
                let sql =
                    format!("SELECT count(*) FROM t WHERE writer = '{writer}' AND seq < {below}");
                let rows = runtime.block_on(query(&node, &sql, Consistency::Linearizable));
                integer(&rows.expect("a read")).to_string()
            }
            ["close"] => {
                runtime.block_on(node.close()).expect("it closes");
                String::new()
            }
            _ => panic!("what is {line:?}?"),
        };
        println!("= {answer}");
        if line == "close" {
            println!("= {}", counts(&seen));
            println!("= {}", seen.lock().expect("no panic").failed.join(" "));
        }
    }
}

fn counts(seen: &Mutex<Seen>) -> String {
    let seen = seen.lock().expect("no panic");
    let counts = seen.acknowledged.iter().map(|(writer, count)| format!("{writer}={count}"));
    counts.collect::<Vec<_>>().join(" ")
}

async fn write(node: Node, writer: String, seen: Arc<Mutex<Seen>>) {
    let mut seq = 0_i64;
    loop {
        let written = match seq % 8 {
            7 => in_transaction(&node, &writer, seq).await,
            _ => node.execute(INSERT, params![writer.as_str(), seq]).await.map(drop),
        };
        let mut seen = seen.lock().expect("no panic");
        match written {
            Ok(()) => {
                seq += 1;
                seen.acknowledged.insert(writer.clone(), seq);
            }
            Err(e) if e.code().as_str() == "CLOSED" => return,
            // Retry the same write, which may have been applied.
            Err(e) => seen.failed.push(e.code().as_str().to_owned()),
        }
    }
}

async fn in_transaction(node: &Node, writer: &str, seq: i64) -> Result<()> {
    let work = |transaction: Transaction| async move {
        let before = "SELECT count(*) FROM t WHERE writer = ? AND seq < ?";
        let rows = transaction.query(before, params![writer, seq]).await?;
        assert_eq!(integer(&rows), seq, "{writer} misses what was acknowledged");
        transaction.execute(INSERT, params![writer, seq]).await.map(drop)
    };
    node.transaction(work).await
}

// ---- the parent --------------------------------------------------------------------------------

struct Process {
    child: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
    feature_version: u32,
}

impl Process {
    /// # Errors
    /// The node's error if it cannot open or write.
    fn start(build: &Path, setup: &str) -> Result<Process, String> {
        let mut child = Command::new(build)
            .args(["child_node", "--exact", "--nocapture", "--test-threads=1"])
            .env(CHILD, setup)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child process");
        let orders = child.stdin.take().expect("its input");
        let answers = BufReader::new(child.stdout.take().expect("its output"));
        let mut process = Process { child, orders, answers, feature_version: 0 };
        let answer = process.answer();
        let feature_version = answer.strip_prefix("open ").ok_or_else(|| answer.clone())?;
        process.feature_version = feature_version.parse().expect("a feature version");
        Ok(process)
    }

    fn answer(&mut self) -> String {
        let mut line = String::new();
        loop {
            line.clear();
            let bytes = self.answers.read_line(&mut line).expect("its output");
            assert!(bytes > 0, "the child has ended");
            if let Some(answer) = line.strip_prefix("= ") {
                return answer.trim_end_matches('\n').to_owned();
            }
        }
    }

    fn ask(&mut self, order: &str) -> String {
        writeln!(self.orders, "{order}").expect("the child lives");
        self.answer()
    }

    fn written(&mut self) -> i64 {
        self.ask("written").parse().expect("a number")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Kill the child even if the test fails.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Build {
    Old,
    New,
}

impl Build {
    fn path(self) -> PathBuf {
        let this = || std::env::current_exe().expect("this executable");
        match self {
            Build::New => this(),
            Build::Old => std::env::var_os(OTHER).map_or_else(this, PathBuf::from),
        }
    }
}

struct Mixed {
    dir: tempfile::TempDir,
    addresses: Vec<String>,
    members: Vec<Option<Process>>,
    lives: usize,
    acknowledged: BTreeMap<String, i64>,
}

impl Mixed {
    fn start() -> Mixed {
        let dir = tempfile::tempdir().expect("a directory");
        let addresses = (0..3).map(|_| free_address()).collect();
        let members = vec![None, None, None];
        let mut all = Mixed { dir, addresses, members, lives: 0, acknowledged: BTreeMap::new() };
        for i in 0..3 {
            all.open(i, Build::Old);
        }
        all
    }

    fn try_open(&mut self, i: usize, build: Build) -> Result<Process, String> {
        self.lives += 1;
        let join = if i == 0 { "" } else { &self.addresses[0] };
        let dir = self.dir.path().display();
        let address = &self.addresses[i];
        let life = self.lives;
        Process::start(&build.path(), &format!("{dir}|n{}|{address}|{join}|{life}|", i + 1))
    }

    fn open(&mut self, i: usize, build: Build) {
        match self.try_open(i, build) {
            Ok(process) => self.members[i] = Some(process),
            Err(e) => panic!(
                "the two builds do not work together: n{} cannot take part as the {build:?} one. \
                 {e}",
                i + 1
            ),
        }
    }

    fn close(&mut self, i: usize) {
        let mut closed = self.members[i].take().expect("it runs");
        closed.ask("close");
        self.remember(&closed.answer());
        let failed = closed.answer();
        assert!(failed.is_empty(), "calls on n{} have failed: {failed}", i + 1);
    }

    fn remember(&mut self, counts: &str) {
        for count in counts.split_whitespace() {
            let (writer, count) = count.split_once('=').expect("a count");
            self.acknowledged.insert(writer.to_owned(), count.parse().expect("a number"));
        }
    }

    /// Replaces one process and waits until all make progress.
    fn replace(&mut self, i: usize, build: Build) {
        self.close(i);
        self.open(i, build);
        for process in self.members.iter_mut().flatten() {
            let before = process.written();
            eventually_sync("writes on all nodes go on", || {
                (process.written() >= before + 2 * WRITERS as i64).then_some(())
            });
        }
    }

    /// Checks that all members are identical and have every acknowledged write.
    fn check(mut self) {
        for i in 0..3 {
            let process = self.members[i].as_mut().expect("it runs");
            process.ask("stop");
            let counts = process.ask("counts");
            self.remember(&counts);
        }
        eventually_sync("equal content on all nodes", || {
            let hashes = self.members.iter_mut().flatten().map(|process| process.ask("hash"));
            let hashes: Vec<(String, String)> = hashes
                .map(|hash| {
                    hash.split_once(' ').map(|(i, h)| (i.into(), h.into())).expect("a hash")
                })
                .collect();
            let settled = hashes.iter().all(|(index, _)| *index == hashes[0].0);
            assert!(!settled || hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
            settled.then_some(())
        });
        let asked = self.members[0].as_mut().expect("it runs");
        assert_eq!(asked.ask("integrity"), "ok");
        for (writer, count) in &self.acknowledged {
            let rows = asked.ask(&format!("rows {writer} {count}"));
            assert_eq!(rows, count.to_string(), "{writer} misses acknowledged writes");
        }
        for i in 0..3 {
            self.close(i);
        }
    }
}

#[test]
fn members_are_upgraded_and_downgraded_one_after_the_other_under_load() {
    const ORDERS: [[usize; 3]; 6] =
        [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    let orders = if std::env::var_os(OTHER).is_some() { &ORDERS[..] } else { &ORDERS[3..4] };
    for order in orders {
        println!("n1, n2 and n3 are replaced in the order {order:?}");
        let mut all = Mixed::start();
        let old = all.members[0].as_ref().expect("it runs").feature_version;
        let [first, second, last] = *order;
        all.replace(first, Build::New);
        if std::env::var_os(OTHER_SQLITE).is_some() {
            let [one, other] =
                [first, last].map(|i| all.members[i].as_mut().expect("it runs").ask("sqlite"));
            assert_ne!(one, other, "both builds have the same SQLite");
        }
        let new = all.members[first].as_ref().expect("it runs").feature_version;
        all.replace(second, Build::New);
        if new > old {
            // Once all members support the newer feature version, it takes effect irreversibly.
            all.replace(first, Build::Old);
            all.replace(second, Build::Old);
            all.replace(first, Build::New);
            all.replace(second, Build::New);
            all.replace(last, Build::New);
        } else {
            all.replace(last, Build::New);
            for i in *order {
                all.replace(i, Build::Old);
            }
        }
        all.check();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_log_of_the_old_build_is_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = dir.path().join("store").display().to_string();
    let setup = format!("{}|n1|{}||1|{store}", dir.path().display(), free_address());
    let mut old = Process::start(&Build::Old.path(), &setup).expect("it opens");
    eventually_sync("a full backup", || (old.ask("archived") != "0").then_some(()));
    let before = old.written();
    eventually_sync("later writes", || (old.written() > before + 100).then_some(()));
    old.ask("stop");
    let content = old.ask("hash");
    let sqlite = old.ask("sqlite");
    let (index, hash) = content.split_once(' ').expect("a hash");
    let to_index = Some(index.parse::<u64>().expect("an index"));
    eventually_sync("the archived log", || {
        (old.ask("archived").parse::<u64>().ok() >= to_index).then_some(())
    });
    old.ask("close");

    let restore = Restore { to_index, ..Restore::new(store) };
    let node = Node::open(Config::new(dir.path().join("new")).restore(restore))
        .await
        .expect("it restores");
    if std::env::var_os(OTHER_SQLITE).is_some() {
        assert_ne!(node.status().expect("a status").sqlite_version, sqlite);
    }
    assert_eq!(node.content_hash().await.expect("a hash").hash, hash);
    node.execute("DELETE FROM t", ()).await.expect("a write");
    node.close().await.expect("it closes");
}
