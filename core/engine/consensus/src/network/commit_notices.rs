//! Decides when a follower learns that entries are committed.
//!
//! Raft would send a second message for each commit, and each follower would apply each entry by
//! itself. That doubles the work of a follower, although usually nobody there waits for it. So a
//! follower gets the commit index at once only while it is **waiting**: it has recently asked the
//! leader for a write, a read or a lease. Otherwise it gets it after [`DELAY`], and then applies the
//! entries of that time together.
//!
//! A message with only a commit index gets no answer, from which Raft would learn nothing. If it is
//! lost, the next append or heartbeat repeats the index.
//!
//! Safety does not depend on this. A later commit index is the same to Raft as a slower network.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use openraft::raft::AppendEntriesRequest;
use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

use crate::types::{LogId, TypeConfig};

/// The longest time for which a commit index is held back.
const DELAY: Duration = Duration::from_millis(10);
/// A member counts as waiting for this long after a request. Leases are renewed more often.
const WAITING_TIME: Duration = Duration::from_millis(500);

type Append = AppendEntriesRequest<TypeConfig>;
/// The time of a member's last request. Watchers are notified only when it begins to wait.
pub(crate) type LastRequest = watch::Receiver<Option<Instant>>;

/// Knows which of the members to which this node replicates are waiting.
#[derive(Default)]
pub struct WaitingMembers(Mutex<BTreeMap<String, watch::Sender<Option<Instant>>>>);

impl WaitingMembers {
    /// Records that `member` has sent a request whose result it may need to apply.
    pub fn record_request(&self, member: &str) {
        if let Some(last_request) = self.0.lock().get(member) {
            last_request.send_if_modified(|last| !is_recent(last.replace(env::now())));
        }
    }

    pub(crate) fn watch(&self, member: &str) -> LastRequest {
        let mut members = self.0.lock();
        members.retain(|_, last_request| !last_request.is_closed());
        members.entry(member.to_owned()).or_default().subscribe()
    }
}

fn is_recent(request: Option<Instant>) -> bool {
    request.is_some_and(|at| env::since(at) < WAITING_TIME)
}

/// The commit index of one stream of appends.
pub(crate) struct CommitNotices {
    last_request: LastRequest,
    /// The last commit index that was sent. `None` before the first append, whose answer Raft needs.
    sent: Option<Option<LogId>>,
    held: Option<Held>,
}

/// An append without entries that has the newest commit index.
struct Held {
    notice: Append,
    due: Instant,
}

/// What to send for an append of Raft.
pub(crate) enum Outgoing {
    /// It has the newest commit index.
    Current(Append),
    /// It has nothing but the newest commit index, and so needs no answer.
    Notice(Append),
    /// Its commit index may be out of date, so it does not show the follower that its data is fresh.
    Behind(Append),
    /// The append had only a commit index. Raft needs no answer to that.
    Nothing,
}

impl CommitNotices {
    pub(crate) fn new(last_request: LastRequest) -> CommitNotices {
        CommitNotices { last_request, sent: None, held: None }
    }

    /// Holds the commit index of `append` back, if it is new and may wait.
    pub(crate) fn filter(&mut self, append: Append) -> Outgoing {
        let now = env::now();
        let due = self.held.take().map_or(now + DELAY, |held| held.due);
        let may_wait = now < due && !is_recent(*self.last_request.borrow());
        let Some(sent) = self.sent.filter(|sent| may_wait && *sent < append.leader_commit) else {
            let earlier = self.sent.replace(append.leader_commit);
            let has_new_commit = earlier.is_some_and(|earlier| earlier < append.leader_commit);
            if has_new_commit && append.entries.is_empty() {
                return Outgoing::Notice(append);
            }
            return Outgoing::Current(append);
        };
        let notice = Append {
            vote: append.vote.clone(),
            prev_log_id: append.entries.last().map(|last| last.log_id).or(append.prev_log_id),
            leader_commit: append.leader_commit,
            entries: Vec::new(),
        };
        self.held = Some(Held { notice, due });
        if append.entries.is_empty() {
            Outgoing::Nothing
        } else {
            Outgoing::Behind(Append { leader_commit: sent, ..append })
        }
    }

    /// Waits until the commit index that is held back must be sent. Cancel safe.
    pub(crate) async fn due(&mut self) {
        let Some(Held { due, .. }) = self.held else { return std::future::pending().await };
        _ = env::timeout_at(due, self.last_request.wait_for(|last| is_recent(*last))).await;
    }

    /// The append with the commit index that is held back, if there is one.
    pub(crate) fn release(&mut self) -> Option<Append> {
        let Held { notice, .. } = self.held.take()?;
        self.sent = Some(notice.leader_commit);
        Some(notice)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::types::{Entry, Payload, Vote, log_id};

    /// Has the entries after `previous` up to `last`.
    fn append(previous: u64, last: u64, commit: u64) -> Append {
        let entry = |index| Entry { log_id: log_id(1, index), payload: Payload::Blank };
        Append {
            vote: Vote::new_committed(1, "leader".into()),
            prev_log_id: Some(log_id(1, previous)),
            leader_commit: Some(log_id(1, commit)),
            entries: (previous + 1..=last).map(entry).collect(),
        }
    }

    /// Has sent the first entry as committed, and holds back that the second one is.
    fn holding(members: &WaitingMembers) -> CommitNotices {
        let mut notices = CommitNotices::new(members.watch("follower"));
        assert!(matches!(notices.filter(append(1, 2, 1)), Outgoing::Current(_)));
        assert!(matches!(notices.filter(append(2, 2, 2)), Outgoing::Nothing));
        // The test may be slow.
        notices.held.as_mut().unwrap().due += Duration::from_secs(3600);
        notices
    }

    #[tokio::test]
    async fn an_idle_follower_gets_one_notice_for_many_commits() {
        let members = WaitingMembers::default();
        let mut notices = holding(&members);
        let Outgoing::Behind(sent) = notices.filter(append(2, 4, 3)) else { panic!("not held") };
        assert_eq!((sent.leader_commit, sent.entries.len()), (Some(log_id(1, 1)), 2));
        assert!(notices.due().now_or_never().is_none());

        notices.held.as_mut().unwrap().due = env::now();
        notices.due().await;
        let notice = notices.release().unwrap();
        assert_eq!(notice.prev_log_id, Some(log_id(1, 4)));
        assert_eq!(notice.leader_commit, Some(log_id(1, 3)));
        assert!(notices.release().is_none());
    }

    #[tokio::test]
    async fn a_request_of_the_follower_ends_the_delay() {
        let members = WaitingMembers::default();
        let mut notices = holding(&members);
        members.record_request("another");
        assert!(notices.due().now_or_never().is_none());
        members.record_request("follower");
        notices.due().await;
        assert!(notices.release().is_some());
    }

    #[test]
    fn only_an_append_with_nothing_but_a_new_commit_index_goes_unanswered() {
        let (_waiting, last_request) = watch::channel(Some(env::now() + Duration::from_secs(3600)));
        let mut notices = CommitNotices::new(last_request);
        assert!(matches!(notices.filter(append(1, 1, 1)), Outgoing::Current(_)), "a probe");
        assert!(matches!(notices.filter(append(1, 1, 1)), Outgoing::Current(_)));
        assert!(matches!(notices.filter(append(1, 3, 2)), Outgoing::Current(_)));
        assert!(matches!(notices.filter(append(3, 3, 3)), Outgoing::Notice(_)));
    }
}
