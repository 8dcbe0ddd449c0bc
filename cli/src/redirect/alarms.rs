//! Prints the problems of a redirected node, whose application never asks for its status.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorumlite::{Node, Status};
use tokio::task::JoinHandle;

use crate::failure::print_error;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A cluster has no failover while it starts or a member restarts, so that must last for a minute.
const FAILOVER_POLLS: u64 = 60 / POLL_INTERVAL.as_secs();

/// By process ID and file, because a forked child inherits the map but not the tasks.
static TASKS: Mutex<BTreeMap<(u32, PathBuf), JoinHandle<()>>> = Mutex::new(BTreeMap::new());

/// Reports the problems of `node` on standard error, in place of any earlier handle for `file`.
pub fn report(file: &Path, node: &Node) {
    let task = tokio::spawn(poll(file.to_owned(), node.clone()));
    let mut tasks = TASKS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(earlier) = tasks.insert((std::process::id(), file.to_owned()), task) {
        earlier.abort();
    }
}

/// Prints each problem once. Of the processes that share a node, only its owner does.
async fn poll(file: PathBuf, node: Node) {
    let mut alarms = Alarms::default();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if !node.is_owner() {
            continue;
        }
        let Ok(status) = node.status() else { return };
        for problem in alarms.update(status) {
            let line = format!("quorumlite: warning: {}: {problem}", file.display());
            // A full pipe must not block the node's threads.
            _ = tokio::task::spawn_blocking(|| print_error(line)).await;
        }
    }
}

/// In how many consecutive polls each kind of problem has occurred.
#[derive(Default)]
struct Alarms(BTreeMap<String, u64>);

impl Alarms {
    /// Returns the problems to print now.
    fn update(&mut self, status: Status) -> Vec<String> {
        let before = std::mem::take(&mut self.0);
        let mut due = Vec::new();
        let mut check = |kind: &str, polls: u64, problem: Option<String>| {
            let Some(problem) = problem else { return };
            let count = before.get(kind).unwrap_or(&0) + 1;
            self.0.insert(kind.to_owned(), count);
            due.extend((count == polls).then_some(problem));
        };
        check("backups", 1, status.backup_error.map(|e| format!("backups are failing: {e}")));
        check("space", 1, status.space_warning);
        check("damage", 1, status.damage);
        check("divergence", 1, status.divergence);
        check("options", 1, status.options_warning);
        check("failover", FAILOVER_POLLS, status.failover_warning);
        for member in status.members {
            let name = format!("member {}", member.node_id);
            check(&name, 1, member.problem.map(|problem| format!("{name}: {problem}")));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_slow_member_is_reported_at_once_and_a_lack_of_failover_if_it_lasts() {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::open(quorumlite::Config::new(dir.path()).node_id("n")).await.unwrap();
        let sound = node.status().unwrap();
        node.close().await.unwrap();
        let mut sick = Status { failover_warning: Some("no failover".to_owned()), ..sound.clone() };
        sick.members[0].problem = Some("slow".to_owned());
        let mut alarms = Alarms::default();
        for _ in 0..2 {
            alarms.update(sound.clone());
            let mut printed = |polls| -> Vec<_> {
                (0..polls).flat_map(|_| alarms.update(sick.clone())).collect()
            };
            assert_eq!(printed(FAILOVER_POLLS - 1), ["member n: slow"]);
            assert_eq!(printed(3), ["no failover"]);
        }
    }
}
