//! Prints the problems of a redirected node, whose application never asks for its status.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorumlite::Node;
use tokio::task::JoinHandle;

use crate::failure::print_error;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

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

/// Prints each problem when it begins. Of the processes that share a node, only its owner does.
async fn poll(file: PathBuf, node: Node) {
    let mut reported = [false; 5];
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if !node.is_owner() {
            continue;
        }
        let Ok(status) = node.status() else { return };
        let backups = status.backup_error.map(|error| format!("backups are failing: {error}"));
        let problems = [
            backups,
            status.space_warning,
            status.damage,
            status.divergence,
            status.options_warning,
        ];
        for (problem, was_reported) in problems.iter().zip(reported) {
            if let (Some(problem), false) = (problem, was_reported) {
                let line = format!("quorumlite: warning: {}: {problem}", file.display());
                // A full pipe must not block the node's threads.
                _ = tokio::task::spawn_blocking(|| print_error(line)).await;
            }
        }
        reported = problems.map(|problem| problem.is_some());
    }
}
