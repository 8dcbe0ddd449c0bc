//! Sync failures, I/O errors and a full disk on a running node. The node reports the error, stops
//! unless it only lacks space, and has all acknowledged writes when reopened.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumlite::{Error, ErrorKind, Node};

use crate::calls::{Fault, Watch};
use crate::ledger::{self, Ledger, Progress};
use crate::model::{Loss, Random};
use crate::power_cut::{Tally, after};
use crate::support::eventually;
use crate::support::files::MAIN;
use crate::{number, seed, temporary};

/// Runs until a call fails through `fault`, and returns its error.
async fn script(dir: &Path, watch: &Watch, fault: Option<Fault>) -> Result<(), Error> {
    let mut ledger = Ledger::after(watch, 0);
    let node = open(dir, watch).await?;
    let result = writes(&node, &mut ledger, watch).await;
    check_and_close(node, watch, fault, result).await?;
    let node = open(dir, watch).await?;
    let result = async {
        ledger.small(&node, 2).await?;
        wait_for_sync(&node, watch, 0).await;
        ledger.small(&node, 2).await
    };
    let result = result.await;
    check_and_close(node, watch, fault, result).await
}

async fn open(dir: &Path, watch: &Watch) -> Result<Node, Error> {
    watch.doing(OPENING);
    let node = Node::open(ledger::config(dir)).await?;
    watch.doing(RUNNING);
    Ok(node)
}

/// Checks that `node` has stopped if it had to, after writes that ended with `result`. Returns the
/// first error that it has reported.
async fn check_and_close(
    node: Node,
    watch: &Watch,
    fault: Option<Fault>,
    mut result: Result<(), Error>,
) -> Result<(), Error> {
    watch.doing(CLOSING);
    // Timers flush the system database and purge the log, which can fail after the last write.
    let must_report = fault.zip(watch.failed()).is_some_and(|(fault, (doing, path))| {
        doing == RUNNING && !may_be_silent(fault, doing, &path)
    });
    let has_write_failed =
        result.as_ref().is_err_and(|e| e.code().as_str() != "SQLITE_CONSTRAINT_PRIMARYKEY");
    if !watch.is_broken() {
        assert_ne!(node.status()?.state, "stopped", "{result:?}");
    } else if must_report || has_write_failed {
        eventually("the node stops after a failure", || async {
            (node.status().expect("a status").state == "stopped").then_some(())
        })
        .await;
        // The node stays stopped and keeps reporting the cause.
        let again = node.execute("INSERT INTO total VALUES (0, 0)", ()).await;
        let again = again.expect_err("a stopped node writes nothing");
        assert!(!again.retryable(), "{again:?}");
        result = result.and(Err(again));
    }
    node.close().await?;
    result
}

const OPENING: &str = "opening";
const RUNNING: &str = "running";
const CLOSING: &str = "closing";

/// Whether `fault` on `path` in phase `doing` may go unreported. Durability is checked either way.
pub fn may_be_silent(fault: Fault, doing: &str, path: &Path) -> bool {
    // The last log writes record the commit index and the clean close, which recovery does not
    // need. Acknowledged writes are already synced, and others get their own error.
    let end_of_log = doing == CLOSING && path.starts_with("log");
    // The log has all that the pages need, so the node opens their files again and repeats the
    // work.
    let pages = path.starts_with("databases")
        || path.to_string_lossy().starts_with(MAIN)
        || path == Path::new("") && (doing == CLOSING || !matches!(fault, Fault::Sync(_)));
    // The same holds for the last flush of the system database.
    let last_flush = doing == CLOSING && path.starts_with("state");
    // SQLite syncs the directory before its first file sync and ignores the result. We have already
    // synced the directory when the files were created.
    let by_sqlite = matches!(fault, Fault::Sync(_)) && path == Path::new("state");
    // A node waits for space, or leaves the write to other members.
    end_of_log || pages || last_flush || by_sqlite || matches!(fault, Fault::Space(_))
}

async fn writes(node: &Node, ledger: &mut Ledger<'_>, watch: &Watch) -> Result<(), Error> {
    ledger.create(node).await?;
    ledger.small(node, 4).await?;
    ledger.batch(node).await?;
    ledger.with_payload(node, 8, 150_000).await?;
    // Purged, unless a failed call has stopped the node or kept it from purging.
    eventually("the log is purged, or something has failed", || async {
        let status = node.status().expect("a status");
        (status.purged_index > 0 || watch.injected() > 0).then_some(())
    })
    .await;
    let before = node.status()?.applied_index;
    ledger.large(node, 5).await?;
    wait_for_sync(node, watch, before).await;
    ledger.small(node, 3).await
}

/// Waits until the databases are durable beyond `index`, or until a call has failed.
async fn wait_for_sync(node: &Node, watch: &Watch, index: u64) {
    eventually("a sync, or something has failed", || async {
        let status = node.status().expect("a status");
        (status.durable_index > index || watch.injected() > 0).then_some(())
    })
    .await;
}

/// Ends a full disk a while after the first failed call. Never returns.
async fn free_space_later<T>(watch: &Watch) -> T {
    loop {
        let has_failed = watch.injected() > 0;
        tokio::time::sleep(Duration::from_millis(200)).await;
        if has_failed {
            watch.free_space();
        }
    }
}

/// Injects a failure at each call in turn. `fault` maps the call number to a fault.
async fn fail_at_each(name: &str, seed: u64, numbers: Vec<usize>, fault: fn(usize) -> Fault) {
    let tally = Tally::default();
    let mut codes = BTreeMap::<String, usize>::new();
    let mut silent = BTreeMap::<String, usize>::new();
    let mut random = Random(seed);
    let walked = numbers.len();
    let mut hit = 0;
    for n in numbers {
        let dir = temporary();
        let watch = Watch::failing(dir.path(), Some(fault(n)));
        let result = tokio::select! {
            result = script(dir.path(), &watch, Some(fault(n))) => result,
            result = free_space_later(&watch) => result,
        };
        hit += usize::from(watch.injected() > 0);
        let code = match &result {
            Ok(()) => "none".to_owned(),
            Err(e) => format!("{} {}", e.kind(), e.code().as_str()),
        };
        *codes.entry(code).or_default() += 1;
        let state = format!("{name} {n} ({result:?})");
        if let (Ok(()), Some((doing, path))) = (&result, watch.failed()) {
            *silent.entry(format!("{doing}: {}", path.display())).or_default() += 1;
            if !may_be_silent(fault(n), doing, &path) {
                tally.fail(&state, format!("no error, though {path:?} failed while {doing}"));
            }
        }
        if let Err(e) = &result {
            let clear = matches!(e.kind(), ErrorKind::Unavailable | ErrorKind::Config)
                || e.code().as_str() == "SQLITE_FULL";
            if !clear || e.retryable() || e.message().is_empty() {
                tally.fail(&state, "the error is not clear");
            }
        }
        let (disk, ops) = watch.recorded();
        drop(watch);
        let disk = after(&disk, &ops);
        let progress = Progress::of(&ops);
        for loss in [Loss::None, Loss::All, Loss::Random] {
            let healed = temporary();
            disk.after_power_cut(loss, &mut random, healed.path());
            let state = format!("{state}, then {loss:?} lost");
            match Node::open(ledger::config(healed.path())).await {
                Ok(node) => {
                    let consistency = quorumlite::Consistency::Session;
                    match ledger::verify(&node, consistency, progress, None).await {
                        Ok(_) => {
                            tally.opened.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(what) => tally.fail(&state, what),
                    }
                    node.close().await.expect("closed");
                }
                Err(e) => tally.fail(&state, format!("it does not open: {e:?}")),
            }
        }
    }
    println!("{name}: failed at {hit} of {walked} places; errors: {codes:?}; silent: {silent:?}");
    assert!(hit > walked / 2, "the script ends before most of the faults");
    tally.conclude();
}

/// How many calls and syncs the script makes on a healthy disk.
async fn counts() -> (usize, usize) {
    let dir = temporary();
    let watch = Watch::new(dir.path());
    script(dir.path(), &watch, None).await.expect("a healthy disk");
    watch.counts()
}

/// Evenly spaced call numbers up to `end`, as many as the time budget allows.
fn chosen(seed: u64, end: usize) -> Vec<usize> {
    let at_most = 24 + 200 * number("QUORUMLITE_FAULT_ROUNDS").unwrap_or(0) as usize;
    let every = end.div_ceil(at_most);
    (1 + seed as usize % every..=end).step_by(every).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn a_failed_sync_stops_the_node_and_loses_nothing() {
    let seed = seed();
    let (_, syncs) = counts().await;
    fail_at_each("sync", seed, chosen(seed, syncs), Fault::Sync).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn an_input_output_error_stops_the_node_and_loses_nothing() {
    let seed = seed();
    let (calls, _) = counts().await;
    fail_at_each("call", seed, chosen(seed, calls), Fault::Io).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn a_full_disk_pauses_the_node_and_loses_nothing() {
    let seed = seed();
    let (calls, _) = counts().await;
    fail_at_each("space", seed, chosen(seed, calls), Fault::Space).await;
}
