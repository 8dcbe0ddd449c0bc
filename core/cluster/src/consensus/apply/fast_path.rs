//! [`FastPath`]: uses the apply thread before an entry is committed, in a single-node cluster.
//!
//! There an entry commits as soon as it is synced, and the apply thread would otherwise be idle.
//!
//! - It writes a **small** entry to the log itself, which saves a thread wake-up.
//! - It applies a **large** entry while the log thread syncs. The SQLite transaction commits when
//!   Raft delivers that same entry, and rolls back otherwise.
//!
//! Both remain correct if another member joins.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use tokio::sync::mpsc;

use super::queue::{ToApply, Work};
use crate::consensus::codec;
use crate::consensus::types::{Entry, LogId, Payload};

/// Above this size in bytes, applying an entry takes longer than waking a thread.
const LARGE_ENTRY: usize = 4 << 10;
/// Do not keep a transaction open across slower syncs: it blocks checkpoints, which block reads.
const SLOW_SYNC: Duration = Duration::from_millis(10);
/// The longest wait for the commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// What the apply thread can do for an entry.
#[derive(Debug)]
pub(crate) enum FastPathAction {
    WriteLog,
    ApplyAhead(Entry),
}

/// Clones share state and do not keep the apply thread alive.
#[derive(Clone)]
pub(crate) struct FastPath {
    queue: mpsc::WeakSender<Work>,
    is_single_node: Arc<AtomicBool>,
}

impl FastPath {
    pub(crate) fn new(queue: mpsc::WeakSender<Work>) -> FastPath {
        FastPath { queue, is_single_node: Arc::default() }
    }

    /// Sets whether this node is the leader and only member.
    pub(crate) fn set_single_node(&self, is_single_node: bool) {
        self.is_single_node.store(is_single_node, Ordering::Relaxed);
    }

    /// Chooses an action for `entries`, which are being appended. `sync` is the duration of the
    /// log's last sync.
    pub(crate) fn find(
        &self,
        entries: &[Entry],
        applied: u64,
        sync: Duration,
    ) -> Option<FastPathAction> {
        let [entry @ Entry { payload: Payload::Normal(data), .. }] = entries else { return None };
        let is_commands = codec::is_commands(data);
        if !self.is_single_node.load(Ordering::Relaxed) || !is_commands && !codec::is_pages(&data.0)
        {
            return None;
        }
        if is_commands && data.0.len() >= LARGE_ENTRY && sync < SLOW_SYNC {
            return Some(FastPathAction::ApplyAhead(entry.clone()));
        }
        (entry.log_id.index == applied + 1).then_some(FastPathAction::WriteLog)
    }

    /// Queues `work` unless the queue is full.
    pub(crate) fn offer(&self, work: Work) -> bool {
        self.queue.upgrade().is_some_and(|queue| queue.try_send(work).is_ok())
    }
}

/// The receiving end of the apply queue, with push-back.
pub(crate) struct Inbox {
    returned: VecDeque<Work>,
    queue: mpsc::Receiver<Work>,
}

impl Inbox {
    pub(crate) fn new(queue: mpsc::Receiver<Work>) -> Inbox {
        Inbox { returned: VecDeque::new(), queue }
    }

    /// Blocks for the next item. Returns `None` when the queue is closed.
    pub(crate) fn next(&mut self) -> Option<Work> {
        self.returned.pop_front().or_else(|| self.queue.blocking_recv())
    }

    /// As [`Inbox::next`], but returns [`Work::Resume`] after `timeout`.
    pub(crate) fn next_within(&mut self, timeout: Duration) -> Option<Work> {
        self.next_until(env::now() + timeout)
            .or_else(|| (!self.queue.is_closed()).then_some(Work::Resume))
    }

    /// The next item, if it is ready and holds entries.
    pub(crate) fn more_entries(&mut self) -> Option<Vec<ToApply>> {
        match self.returned.pop_front().or_else(|| self.queue.try_recv().ok())? {
            Work::Apply(entries) => Some(entries),
            other => {
                self.returned.push_front(other);
                None
            }
        }
    }

    /// Waits for Raft to deliver entry `id`. `None` on a timeout or if other work comes first.
    pub(crate) fn committed(&mut self, id: &LogId) -> Option<ToApply> {
        let deadline = env::now() + COMMIT_TIMEOUT;
        let mut passed = Vec::new();
        let found = loop {
            match self.next_until(deadline) {
                Some(Work::Apply(mut entries))
                    if entries.first().is_some_and(|(entry, _)| entry.log_id == *id) =>
                {
                    let later = entries.split_off(1);
                    passed.extend((!later.is_empty()).then_some(Work::Apply(later)));
                    break entries.pop();
                }
                Some(later @ Work::ApplyAhead(_)) => passed.push(later),
                other => {
                    passed.extend(other);
                    break None;
                }
            }
        };
        passed.into_iter().rev().for_each(|work| self.returned.push_front(work));
        found
    }

    fn next_until(&mut self, deadline: Instant) -> Option<Work> {
        let wait = || env::park_until(self.queue.recv(), Some(deadline), || false).ok()?;
        self.returned.pop_front().or_else(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::types::log_id;
    use crate::proto;

    fn blank(term: u64, index: u64) -> Entry {
        Entry { log_id: log_id(term, index), payload: Payload::Blank }
    }

    fn apply(ids: &[(u64, u64)]) -> Work {
        Work::Apply(ids.iter().map(|(term, index)| (blank(*term, *index), None)).collect())
    }

    /// Whether entry 5 of term 1 is found among `queued`, and what is left.
    fn wait(queued: Vec<Work>) -> (bool, Vec<String>) {
        let (sender, queue) = mpsc::channel(8);
        queued.into_iter().for_each(|work| assert!(sender.try_send(work).is_ok()));
        drop(sender);
        let mut inbox = Inbox::new(queue);
        let found = inbox.committed(&log_id(1, 5)).is_some();
        let left = std::iter::from_fn(|| inbox.next()).map(|work| match work {
            Work::Apply(all) => {
                all.iter().map(|(entry, _)| entry.log_id.index.to_string()).collect()
            }
            Work::ApplyAhead(entry) => format!("ahead {}", entry.log_id.index),
            _ => "other".to_owned(),
        });
        (found, left.collect())
    }

    #[test]
    fn the_fast_path_needs_a_single_node_and_a_single_entry() {
        let (sender, _queue) = mpsc::channel(1);
        let fast_path = FastPath::new(sender.downgrade());
        let entry = |data| Entry { log_id: log_id(1, 5), payload: Payload::Normal(data) };
        let of = |bytes: usize| {
            let statements = vec![codec::statement_to_proto(&"x".repeat(bytes).into())];
            let command = proto::Command { client: vec![0; 16], statements, ..Default::default() };
            let batch = proto::CommandBatch { commands: vec![command], ..Default::default() };
            entry(codec::batch_to_entry(&batch))
        };
        let find = |entries: &[Entry], applied, sync| match fast_path.find(entries, applied, sync) {
            None => "none",
            Some(FastPathAction::WriteLog) => "write",
            Some(FastPathAction::ApplyAhead(_)) => "ahead",
        };
        let fast = SLOW_SYNC / 2;
        assert_eq!([find(&[of(1)], 4, fast), find(&[of(LARGE_ENTRY)], 4, fast)], ["none"; 2]);
        fast_path.set_single_node(true);
        assert_eq!(find(&[of(1)], 4, fast), "write");
        assert_eq!(find(&[of(1)], 3, fast), "none", "the apply thread has other work");
        assert_eq!(find(&[of(LARGE_ENTRY)], 4, fast), "ahead");
        assert_eq!(
            find(&[of(LARGE_ENTRY)], 4, SLOW_SYNC),
            "write",
            "reads would wait for the sync"
        );
        assert_eq!(find(&[of(1), of(1)], 4, fast), "none");
        assert_eq!(find(&[blank(1, 5)], 4, fast), "none");
        assert_eq!(find(&[entry(codec::void_to_entry(3, false))], 4, fast), "none");
    }

    #[test]
    fn waiting_for_a_commit_neither_loses_nor_reorders_work() {
        let ahead = || Work::ApplyAhead(blank(1, 6));
        let (found, left) = wait(vec![ahead(), apply(&[(1, 5), (1, 6), (1, 7)]), apply(&[(1, 8)])]);
        assert!(found);
        assert_eq!(left, ["ahead 6", "67", "8"]);
        assert_eq!(wait(vec![apply(&[(2, 5)])]), (false, vec!["5".to_owned()]));
        let (found, left) = wait(vec![ahead(), Work::WriteLog, apply(&[(1, 5)])]);
        assert!(!found);
        assert_eq!(left, ["ahead 6", "other", "5"]);
        assert_eq!(wait(Vec::new()), (false, Vec::new()));
    }
}
