//! Kills and power cuts during a backup, upload, load or restore leave the old state or the new
//! one, and never a partial file under its final name.

use std::path::Path;
use std::time::Duration;

use quorumlite::{BackupOptions, Backups, Config, Consistency, Node, Restore, Value};

use crate::calls::Watch;
use crate::ledger::{self, Ledger, Progress};
use crate::model::{Disk, Loss, Mark, Op, Random};
use crate::power_cut::after;
use crate::support::eventually;
use crate::{seed, temporary};

/// The directory after a simulated crash.
struct CrashState {
    dir: tempfile::TempDir,
    progress: Progress,
    /// For messages.
    state: String,
}

/// The crash states of the recording: before each directory change, before each sync, and at the
/// end.
fn crash_states(watch: Watch, dir: &Path) -> impl Iterator<Item = CrashState> + use<> {
    let (begin, ops) = watch.recorded();
    drop(watch);
    assert_eq!(after(&begin, &ops).difference(dir), None, "something was not recorded");
    let matters = |op: &Op| op.is_sync_point() || matches!(op, Op::Rename(..) | Op::Remove(_));
    let points: Vec<_> = (0..=ops.len()).filter(|at| ops.get(*at).is_none_or(matters)).collect();
    assert!(points.len() > 3, "{ops:?}");
    let mut random = Random(seed());
    let all =
        points.into_iter().flat_map(|at| [Loss::None, Loss::All, Loss::Random].map(|l| (at, l)));
    all.map(move |(at, loss)| {
        let dir = temporary();
        let disk: Disk = after(&begin, &ops[..at]);
        disk.after_power_cut(loss, &mut random, dir.path());
        let state = format!("{loss:?} at operation {at} of {}", ops.len());
        CrashState { dir, progress: Progress::of(&ops[..at]), state }
    })
}

/// An in-memory node with `rows` rows.
async fn filled(rows: i64, config: impl FnOnce(Config) -> Config) -> Node {
    let unwatched = temporary();
    let watch = Watch::new(unwatched.path());
    let node = Node::open(config(in_memory())).await.expect("it opens");
    let mut ledger = Ledger::after(&watch, 0);
    ledger.create(&node).await.expect("written");
    ledger.with_payload(&node, rows - 1, 3000).await.expect("written");
    node
}

fn in_memory() -> Config {
    Config::new(":memory:").timeout(Duration::from_secs(60))
}

async fn rows(node: &Node) -> Vec<Vec<Value>> {
    ledger::rows(node, Consistency::Session).await.expect("read")
}

fn sending_to(store: &Path) -> Backups {
    Backups {
        continuous: Duration::from_millis(10),
        ..Backups::new(store.to_str().expect("a text"))
    }
}

async fn sent(node: &Node) {
    let status = || node.status().expect("a status");
    let applied = status().applied_index;
    eventually("a backup of all", || async { (status().backup_index >= applied).then_some(()) })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn a_backup_file_is_replaced_atomically() {
    let dir = temporary();
    let node = filled(5, |config| config).await;
    let file = dir.path().join("copy.db");
    let options = BackupOptions { overwrite: true, vacuum: true, ..BackupOptions::default() };
    node.backup(&file, options.clone()).await.expect("a backup");
    let old = std::fs::read(&file).expect("a file");
    node.execute("DELETE FROM ledger WHERE seq > 2", ()).await.expect("written");
    let watch = Watch::new(dir.path());
    node.backup(&file, options.clone()).await.expect("a backup");
    watch.mark(Mark::Acknowledged(1));
    let new = std::fs::read(&file).expect("a file");
    assert_ne!(old, new);
    for CrashState { dir, progress, state } in crash_states(watch, dir.path()) {
        let file = dir.path().join("copy.db");
        let found = std::fs::read(&file).unwrap_or_else(|e| panic!("{state}: {e}"));
        assert!(found == new || (found == old && progress.acknowledged == 0), "{state}");
        // Leftover files do not block the next backup, which removes them.
        node.backup(&file, options.clone()).await.unwrap_or_else(|e| panic!("{state}: {e}"));
        assert_eq!(std::fs::read_dir(dir.path()).expect("a folder").count(), 1, "{state}");
    }
    node.close().await.expect("closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn a_load_is_atomic() {
    let dir = temporary();
    let beside = temporary();
    let file = beside.path().join("other.db");
    let other = filled(7, |config| config).await;
    other.backup(&file, BackupOptions::default()).await.expect("a backup");
    let new = rows(&other).await;
    other.close().await.expect("closed");

    let watch = Watch::new(dir.path());
    let node = Node::open(ledger::config(dir.path())).await.expect("it opens");
    Ledger::after(&watch, 0).create(&node).await.expect("written");
    let old = rows(&node).await;
    node.close().await.expect("closed");
    drop(watch);
    let watch = Watch::new(dir.path());
    let node = Node::open(ledger::config(dir.path())).await.expect("it opens");
    node.load(&file, Default::default()).await.expect("loaded");
    watch.mark(Mark::Acknowledged(1));
    node.close().await.expect("closed");
    for CrashState { dir, progress, state } in crash_states(watch, dir.path()) {
        let opened = Node::open(ledger::config(dir.path())).await;
        let node = opened.unwrap_or_else(|e| panic!("{state}: {e}"));
        let found = rows(&node).await;
        assert!(found == new || (found == old && progress.acknowledged == 0), "{state}: {found:?}");
        node.close().await.expect("closed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn a_store_restores_everything_reported_as_uploaded() {
    let store = temporary();
    let watch = Watch::new(store.path());
    let node = filled(3, |config| config.backups(sending_to(store.path()))).await;
    for seq in 4..=6 {
        watch.mark(Mark::Submitted(seq));
        node.execute("INSERT INTO ledger(seq) VALUES (NULL)", ()).await.expect("written");
        sent(&node).await;
        watch.mark(Mark::Acknowledged(seq));
    }
    let expected_rows = rows(&node).await;
    node.close().await.expect("closed");
    for CrashState { dir, progress, state } in crash_states(watch, store.path()) {
        let restore =
            Restore { or_empty: true, ..Restore::new(dir.path().to_str().expect("a text")) };
        let opened = Node::open(in_memory().restore(restore)).await;
        let node = opened.unwrap_or_else(|e| panic!("{state}: {e}"));
        let progress = Progress { submitted: progress.submitted.max(3), ..progress };
        let verified =
            ledger::verify(&node, Consistency::Session, progress, Some(&expected_rows)).await;
        verified.unwrap_or_else(|what| panic!("{state}: {what}"));
        node.close().await.expect("closed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn an_interrupted_restore_is_never_treated_as_complete() {
    let store = temporary();
    let dir = temporary();
    let node = filled(5, |config| config.backups(sending_to(store.path()))).await;
    sent(&node).await;
    node.execute("INSERT INTO ledger(seq) VALUES (NULL)", ()).await.expect("written");
    sent(&node).await;
    let expected_rows = rows(&node).await;
    node.close().await.expect("closed");

    let restoring = |dir: &Path| {
        ledger::config(dir).restore(Restore::new(store.path().to_str().expect("a text")))
    };
    let watch = Watch::new(dir.path());
    let node = Node::open(restoring(dir.path())).await.expect("restored");
    watch.mark(Mark::Acknowledged(1));
    node.close().await.expect("closed");
    for CrashState { dir, progress, state } in crash_states(watch, dir.path()) {
        if dir.path().join("quorumlite.boot").exists() {
            let refused = Node::open(ledger::config(dir.path())).await.expect_err(&state);
            assert_eq!(refused.code().as_str(), "CONFIG_INVALID", "{state}: {refused}");
        }
        let config = match progress.acknowledged {
            0 => restoring(dir.path()),
            _ => ledger::config(dir.path()),
        };
        let node = Node::open(config).await.unwrap_or_else(|e| panic!("{state}: {e}"));
        assert_eq!(rows(&node).await, expected_rows, "{state}");
        node.close().await.expect("closed");
    }
}
