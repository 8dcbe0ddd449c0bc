//! Cuts the power of a standalone node at each sync point.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use quorumlite::{Consistency, ErrorKind, Node, Value};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::calls::Watch;
use crate::ledger::{self, Ledger, Progress};
use crate::model::{Disk, Loss, Mark, Op, Random};
use crate::support::eventually;
use crate::{number, seed, temporary};

/// The number of crash states opened concurrently.
const BATCH_SIZE: usize = 4;
/// The power is also cut between writes, at one in this many.
const WRITES: u64 = 12;

/// Exercises every disk operation of a standalone node.
async fn script(dir: &Path, watch: &Watch) -> Vec<Vec<Value>> {
    let mut ledger = Ledger::after(watch, 0);
    let node = Node::open(ledger::config(dir)).await.expect("the node opens");
    ledger.create(&node).await.expect("written");
    ledger.small(&node, 6).await.expect("written");
    ledger.batch(&node).await.expect("written");
    node.execute("INSERT INTO ledger(seq) VALUES (1)", ()).await.expect_err("a row of that number");
    node.close().await.expect("closed");
    let node = Node::open(ledger::config(dir)).await.expect("the node opens again");
    ledger.small(&node, 3).await.expect("written");
    ledger.fill_log(&node).await.expect("written");
    ledger.small(&node, 3).await.expect("written");
    node.close().await.expect("closed");
    // What is durable is counted anew from here: this time a checkpoint makes it so.
    let node = Node::open(ledger::config(dir)).await.expect("the node opens again");
    ledger.large(&node, 4).await.expect("written");
    eventually("a checkpoint", || async {
        (node.status().expect("a status").durable_index > 0).then_some(())
    })
    .await;
    ledger.batch(&node).await.expect("written");
    ledger.small(&node, 3).await.expect("written");
    let expected_rows = ledger::rows(&node, Consistency::None).await.expect("read");
    node.close().await.expect("closed");
    expected_rows
}

/// The results for all crash states.
#[derive(Default)]
pub struct Tally {
    pub opened: AtomicUsize,
    /// Directories that refused with `Corruption`.
    pub refused: Mutex<Vec<String>>,
    pub failures: Mutex<Vec<String>>,
}

impl Tally {
    pub fn fail(&self, state: &str, what: impl std::fmt::Display) {
        self.failures.lock().expect("no panic").push(format!("{state}: {what}"));
    }

    /// Prints a summary and fails the test on any violation.
    pub fn conclude(&self) {
        let refused = self.refused.lock().expect("no panic");
        let failures = self.failures.lock().expect("no panic");
        let opened = self.opened.load(Ordering::Relaxed);
        println!("{opened} opened, {} refused, {} wrong", refused.len(), failures.len());
        let shown: Vec<_> = failures.iter().take(10).collect();
        assert!(failures.is_empty(), "{shown:#?}");
        assert!(refused.is_empty(), "nothing was damaged, and yet: {refused:#?}");
        assert!(opened > 0);
    }
}

/// Reopens a crashed directory, verifies it and writes to it. With `again`, also cuts the power
/// during that recovery and verifies once more.
async fn survive(
    dir: tempfile::TempDir,
    state: String,
    progress: Progress,
    expected_rows: Arc<Vec<Vec<Value>>>,
    again: Option<u64>,
    tally: Arc<Tally>,
) {
    let watch = Watch::new(dir.path());
    watch.mark(Mark::Submitted(progress.submitted));
    watch.mark(Mark::Acknowledged(progress.acknowledged));
    let Some(count) =
        reopen(dir.path(), &state, progress, Some(&expected_rows), &watch, &tally).await
    else {
        return;
    };
    let (mut disk, ops) = watch.recorded();
    drop(watch);
    let Some(seed) = again else { return };
    let mut random = Random(seed);
    let syncs: Vec<usize> = (0..ops.len()).filter(|at| ops[*at].is_sync_point()).collect();
    let Some(at) = syncs.get(random.below(syncs.len().max(1) as u64) as usize) else { return };
    let (done, _) = ops.split_at(at + random.below(2) as usize);
    for op in done {
        disk.perform(op);
    }
    let second = temporary();
    disk.after_power_cut(Loss::Random, &mut random, second.path());
    let progress = Progress::of(done);
    // Recovered rows should not be lost either, but they were never acknowledged.
    let state = format!("{state}, and again at operation {at} of the recovery ({count} rows)");
    let watch = Watch::new(second.path());
    reopen(second.path(), &state, progress, None, &watch, &tally).await;
}

/// Reopens a crashed directory, verifies it and writes one more row.
async fn reopen(
    dir: &Path,
    state: &str,
    progress: Progress,
    expected_rows: Option<&[Vec<Value>]>,
    watch: &Watch,
    tally: &Tally,
) -> Option<i64> {
    if dir.join("quorumlite.lock").exists() {
        match quorumlite::check(dir) {
            Ok(report) if report.ok => {}
            Ok(report) => tally.fail(state, format!("the check says {:?}", report.findings)),
            Err(e) => tally.fail(state, format!("the check fails: {e}")),
        }
    }
    let node = match Node::open(ledger::config(dir)).await {
        Ok(node) => node,
        Err(e) if e.kind() == ErrorKind::Corruption => {
            tally.refused.lock().expect("no panic").push(format!("{state}: {e}"));
            return None;
        }
        Err(e) => {
            tally.fail(state, format!("it does not open: {e:?}"));
            return None;
        }
    };
    let count = match ledger::verify(&node, Consistency::Session, progress, expected_rows).await {
        Ok(count) => count,
        Err(what) => {
            tally.fail(state, what);
            return None;
        }
    };
    let mut ledger = Ledger::after(watch, count);
    let written = match count {
        0 => ledger.create(&node).await,
        _ => ledger.small(&node, 1).await,
    };
    if let Err(e) = written {
        tally.fail(state, format!("it cannot be written to any more: {e:?}"));
    }
    node.close().await.expect("closed");
    tally.opened.fetch_add(1, Ordering::Relaxed);
    Some(count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn nothing_acknowledged_is_lost_wherever_the_power_fails() {
    cut_power(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_lost_in_a_sample_of_power_cuts() {
    cut_power(8).await;
}

/// Reopens a random one in `one_in` of the crash states.
async fn cut_power(one_in: u64) {
    let seed = seed();
    let rounds = number("QUORUMLITE_FAULT_ROUNDS").unwrap_or(1);
    let dir = temporary();
    let watch = Watch::new(dir.path());
    let expected_rows = Arc::new(script(dir.path(), &watch).await);
    let (mut disk, ops) = watch.recorded();
    drop(watch);
    let mut whole = disk.clone();
    for op in &ops {
        whole.perform(op);
    }
    assert_eq!(whole.difference(dir.path()), None, "something was done that was not recorded");

    let mut random = Random(seed);
    let tally = Arc::new(Tally::default());
    let permits = Arc::new(Semaphore::new(BATCH_SIZE));
    let mut running = JoinSet::new();
    let mut progress = Progress::default();
    let mut points = 0;
    let mut states = 0;
    for (at, op) in ops.iter().enumerate() {
        points += usize::from(op.is_sync_point());
        let tried = match op {
            _ if at + 1 == ops.len() => losses(rounds),
            Op::Sync(_) | Op::SyncDir(_) => losses(rounds),
            Op::Create(..) | Op::Rename(..) | Op::Remove(_) | Op::SetLen(..) => {
                vec![Loss::LastWriteTorn, Loss::Random]
            }
            Op::Write(..) if random.below(WRITES) < rounds => vec![Loss::Random],
            _ => Vec::new(),
        };
        for loss in tried {
            if random.below(one_in) > 0 {
                continue;
            }
            let state = temporary();
            disk.after_power_cut(loss, &mut random, state.path());
            let name = format!("{loss:?} at operation {at} of {}", ops.len());
            let permit = permits.clone().acquire_owned().await.expect("open");
            let again = (loss == Loss::Random).then(|| random.any());
            let surviving =
                survive(state, name, progress, expected_rows.clone(), again, tally.clone());
            running.spawn(async move {
                surviving.await;
                drop(permit);
            });
            states += 1;
        }
        disk.perform(op);
        progress.note(op);
    }
    running.join_all().await;
    println!(
        "{points} sync points, {} operations, {states} power cuts, those with random losses with \
         another one while the node recovers",
        ops.len()
    );
    assert!(points > 80, "the script has only {points} sync points");
    tally.conclude();
}

/// The losses to simulate just before each sync. The next point covers the state after it.
fn losses(rounds: u64) -> Vec<Loss> {
    // A kill keeps all completed writes. `storage/crash_recovery.rs` tests real kills.
    let fixed = [Loss::All, Loss::LastWriteTorn];
    fixed.into_iter().chain((0..rounds).map(|_| Loss::Random)).collect()
}

/// The disk of a recording after all of `ops`.
pub fn after(begin: &Disk, ops: &[Op]) -> Disk {
    let mut disk = begin.clone();
    for op in ops {
        disk.perform(op);
    }
    disk
}
