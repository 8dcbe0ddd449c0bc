//! [`RaftService`]: answers Raft's messages from other nodes.
//!
//! A joining node answers none until the leader has removed any earlier member with its name.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
};
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_system::{Database, FeatureVersions};
use tokio::sync::watch;

use super::client::Network;
use super::timestamps::FollowerClock;
use crate::codec;
use crate::handle::RaftHandle;
use crate::integrity::history::History;
use crate::proto::{self, Method};
use crate::read::freshness::Freshness;
use crate::read_leases::ReadLeases;
use crate::space::check_append;
use crate::types::{self, Entry, LogId, NodeId, TypeConfig, Vote};

/// Raft's server side.
pub struct RaftService {
    raft: RaftHandle,
    database: Database,
    /// False while this node is empty and the leader has not admitted it. It may be a member whose
    /// disk was lost: its vote could then elect a leader without the entries that it had
    /// acknowledged, and an append would find its log reverted.
    pub(crate) admitted: Arc<AtomicBool>,
    /// The time of the last message from a leader. Watchers are notified only after a long silence.
    contact: watch::Sender<Option<Instant>>,
    freshness: Arc<Freshness>,
    read_leases: Arc<ReadLeases>,
    follower_clock: FollowerClock,
    /// See [`RaftService::leader_quorum_age`], in milliseconds.
    leader_quorum_age_ms: AtomicU64,
    history: Arc<History>,
    /// What this build can apply.
    feature_versions: FeatureVersions,
}

fn fatal(e: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::new(ErrorCode::NodeStopped, format!("the node has stopped: {e}")).with_source(e)
}

impl RaftService {
    pub(crate) fn new(
        raft: RaftHandle,
        network: Network,
        feature_versions: FeatureVersions,
    ) -> Self {
        let Network { database, freshness, read_leases, history, .. } = network;
        RaftService {
            raft,
            database,
            admitted: Arc::default(),
            contact: watch::Sender::new(None),
            freshness,
            read_leases,
            follower_clock: FollowerClock::new(),
            leader_quorum_age_ms: AtomicU64::new(0),
            history,
            feature_versions,
        }
    }

    /// This node has a log, or the leader has made sure that no earlier membership of it is left.
    pub fn admit(&self) {
        self.admitted.store(true, Ordering::Release);
    }

    pub fn is_admitted(&self) -> bool {
        self.admitted.load(Ordering::Acquire)
    }

    /// How long the leader had not heard from a majority when it sent its last message. It is zero
    /// for a leader that has just been elected.
    pub(crate) fn leader_quorum_age(&self) -> Duration {
        Duration::from_millis(self.leader_quorum_age_ms.load(Ordering::Relaxed))
    }

    /// The time of the last message from a leader.
    pub(crate) fn last_contact(&self) -> Option<Instant> {
        *self.contact.borrow()
    }

    /// Notifies when a leader makes contact after a long silence, or loses or regains its majority.
    pub(crate) fn contacts(&self) -> watch::Receiver<Option<Instant>> {
        self.contact.subscribe()
    }

    /// Clears the last contact.
    pub fn forget_leader(&self) {
        self.contact.send_replace(None);
    }

    fn record_leader_contact(&self) {
        self.contact.send_if_modified(|last| {
            let before = last.replace(env::now());
            before.is_none_or(|at| env::since(at) >= self.raft.timing.leader_timeout())
        });
    }

    /// To the watchers, a leader that loses or regains its majority is like one that goes or comes.
    fn record_leader_quorum_age(&self, age_ms: u64) {
        let is_cut_off = |ms| Duration::from_millis(ms) >= self.raft.timing.leader_timeout();
        let before_ms = self.leader_quorum_age_ms.swap(age_ms, Ordering::Relaxed);
        if is_cut_off(before_ms) != is_cut_off(age_ms) {
            self.contact.send_modify(|_| {});
        }
    }

    pub(crate) fn check_admitted(&self) -> Result<()> {
        if self.is_admitted() || InjectedBug::EmptyNodeVotes.is_active() {
            return Ok(());
        }
        Err(Error::new(ErrorCode::NotAMember, "this node has not joined the cluster yet"))
    }

    /// Rejects an RPC addressed to another directory with this node's name. Raft identifies members
    /// by name and assumes that each remembers what it acknowledged, so a member and its
    /// replacement must never answer for each other.
    pub(crate) fn check_recipient(&self, recipient: &[u8]) -> Result<()> {
        let is_this_node = recipient.is_empty() || recipient == self.raft.directory_id;
        if is_this_node || InjectedBug::EmptyNodeVotes.is_active() {
            return Ok(());
        }
        Err(Error::new(
            ErrorCode::NotAMember,
            "this node has the addressed member's name but a different data directory: one of the \
             two has replaced the other",
        ))
    }

    /// Stops this node if a snapshot of `leader` that ends with `last` contradicts its history.
    pub(crate) async fn check_snapshot(&self, last: &LogId, leader: &Vote) -> Result<()> {
        match self.history.check_snapshot(last, leader) {
            Ok(()) => Ok(()),
            Err(what) => Err(self.stop(leader.clone(), what).await),
        }
    }

    /// Handles a history that diverges from `leader`: see [`History::stop`].
    async fn stop(&self, leader: Vote, what: String) -> Error {
        let history = self.history.clone();
        let stopped = blocking::run(move || history.stop(&leader, &what)).await;
        stopped.unwrap_or_else(|e| Error::closed().with_source(e))
    }

    /// Handles entries that cannot be decoded. Stops this node if they need a newer version.
    fn refuse_entries(&self, leader: &Vote, e: Error) -> Error {
        if e.code() == ErrorCode::FormatTooNew && leader.committed && *leader >= self.vote() {
            tracing::error!(error = %e, "this node is stopping");
            self.history.fail(&e);
        }
        e
    }

    /// Rejects entries of a feature version that this build no longer supports. The leader sends a
    /// snapshot after purging them.
    fn check_entries_supported(&self, append: &proto::AppendRequest) -> Result<()> {
        let applied = self.database.applied_index();
        let lacks =
            |e: &proto::Entry| e.index > applied && e.index <= append.earlier_feature_versions_upto;
        if self.feature_versions.has_first() || !append.entries.iter().any(lacks) {
            return Ok(());
        }
        Err(Error::new(
            ErrorCode::NotReady,
            format!(
                "{:?} no longer supports the feature version of these entries: it waits for a \
                 snapshot",
                self.raft.node_id.as_str()
            ),
        ))
    }

    fn vote(&self) -> Vote {
        self.raft.metrics().borrow_watched().vote.clone()
    }

    /// The part up to the first await hands the entries to Raft, so appends keep their order.
    pub async fn append(&self, body: Bytes) -> Result<Bytes> {
        self.check_admitted()?;
        check_append(&self.database, body.len()).await?;
        let request: proto::AppendRequest = codec::decode(body, "an append")?;
        self.check_recipient(&request.directory)?;
        self.check_entries_supported(&request)?;
        // Before Raft answers, because the leader may grant a lease on that answer.
        self.read_leases
            .extend_horizon(Duration::from_millis(request.read_lease_horizon_ms.into()));
        let entries = request
            .entries
            .into_iter()
            .map(|e| {
                // A copy: the body is a slice of the connection's buffer, and entries are kept.
                let body = Bytes::copy_from_slice(&e.body);
                Ok(Entry {
                    log_id: types::log_id(e.term, e.index),
                    payload: codec::payload_from_bytes(body)?,
                })
            })
            .collect::<Result<Vec<_>>>();
        let vote = codec::vote_from_proto(request.vote)?;
        let entries = entries.map_err(|e| self.refuse_entries(&vote, e))?;
        let prev_log_id = request.prev_log_id.as_ref().map(codec::log_id_from_proto);
        // Raft assumes entries without holes; a peer with a bug must not be able to break that.
        let mut next = prev_log_id.map_or(0, |id| id.index.saturating_add(1));
        for entry in &entries {
            if entry.log_id.index != next {
                return Err(codec::malformed("an append"));
            }
            next = next.saturating_add(1);
        }
        let too_early =
            entries.last().filter(|_| InjectedBug::ApplyBeforeCommit.is_active()).map(|e| e.log_id);
        let rpc = AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id,
            leader_commit: too_early
                .or(request.leader_commit.as_ref().map(codec::log_id_from_proto)),
            entries,
        };
        if let Err(what) = self.history.check(&rpc, request.prev_checksum) {
            return Err(self.stop(rpc.vote, what).await);
        }
        let term = rpc.vote.leader_id.term;
        let leader_commit = rpc.leader_commit;
        let quorum_age = Duration::from_millis(request.quorum_age_ms.unwrap_or(0));
        let followed =
            self.follower_clock.sent(request.echo).and_then(|at| at.checked_sub(quorum_age));
        if rpc.vote >= self.vote() {
            let age_ms = request.quorum_age_ms.filter(|age| *age != u64::MAX).unwrap_or(0);
            self.record_leader_quorum_age(age_ms);
        }
        let response = if rpc.entries.is_empty() {
            self.heartbeat(rpc).await?
        } else {
            self.raft.append_entries(rpc).await.map_err(fatal)?
        };
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            self.record_leader_contact();
            if let Some(followed) = followed {
                self.freshness.follow(term, leader_commit.as_ref(), followed);
            }
        }
        let mut out = proto::AppendResponse {
            timestamp: Some(self.follower_clock.now()),
            ..Default::default()
        };
        match response {
            Ok(_) => {}
            Err(AppendError::Conflict { .. }) => out.outcome = 2,
            Err(AppendError::HigherVote(vote)) => {
                out.outcome = 3;
                out.vote = Some(codec::vote_to_proto(&vote));
            }
        }
        Ok(codec::encode(&out))
    }

    /// Raft answers a heartbeat only when the earlier entries are on disk. If the disk hangs, this
    /// node must still know its leader, and waiting heartbeats must not use up the connection.
    async fn heartbeat(
        &self,
        rpc: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>> {
        if rpc.vote == self.vote() {
            self.record_leader_contact();
        }
        let late = |_| Error::new(ErrorCode::Timeout, "this member waits for its disk");
        let timeout = self.raft.timing.append_timeout();
        let response = env::timeout(timeout, self.raft.append_entries(rpc)).await;
        response.map_err(late)?.map_err(fatal)
    }

    async fn request_vote(&self, body: Bytes) -> Result<Bytes> {
        self.check_admitted()?;
        let request: proto::VoteRequest = codec::decode(body, "a vote request")?;
        self.check_recipient(&request.directory)?;
        let mut rpc = VoteRequest::<TypeConfig>::new(
            codec::vote_from_proto(request.vote)?,
            request.last_log_id.as_ref().map(codec::log_id_from_proto),
        );
        // A transfer starts the term after that of the leader who asked for it.
        let is_previous = |vote: &Vote| {
            vote.committed && vote.leader_id.term.checked_add(1) == Some(rpc.vote.leader_id.term)
        };
        rpc.leadership_transfer_from =
            request.leadership_transfer.then(|| self.vote()).filter(is_previous);
        let previous_term = rpc.vote.leader_id.term.saturating_sub(1);
        let response = if request.pre_vote {
            self.raft.pre_vote(rpc).await
        } else {
            self.raft.vote(rpc).await
        }
        .map_err(fatal)?;
        Ok(codec::encode(&proto::VoteResponse {
            vote: Some(codec::vote_to_proto(&response.vote)),
            granted: response.vote_granted,
            last_log_id: response.last_log_id.as_ref().map(codec::log_id_to_proto),
            read_lease_horizon_ms: self.read_leases.horizon_ms(),
            read_leases_have_ended: response.vote_granted
                && !request.pre_vote
                && self.read_leases.have_ended(previous_term),
        }))
    }

    async fn transfer(&self, body: Bytes) -> Result<Bytes> {
        self.check_admitted()?;
        let request: proto::TransferRequest = codec::decode(body, "a leadership transfer")?;
        if request.to == self.raft.node_id.as_str() {
            self.database.health().check_sound()?;
        }
        let rpc = TransferLeaderRequest::new(
            codec::vote_from_proto(request.from_leader)?,
            NodeId::from(request.to),
            request.last_log_id.as_ref().map(codec::log_id_from_proto),
        );
        if let Err(refusal) = self.raft.handle_transfer_leader(rpc).await.map_err(fatal)? {
            tracing::info!(%refusal, "cannot take over as leader");
        }
        let vote = Some(codec::vote_to_proto(&self.vote()));
        Ok(codec::encode(&proto::SnapshotResponse { vote }))
    }

    /// Handles any Raft RPC except an append or a snapshot.
    pub async fn handle(&self, method: Method, body: Bytes) -> Result<Bytes> {
        match method {
            Method::Vote => self.request_vote(body).await,
            Method::Transfer => self.transfer(body).await,
            _ => Err(codec::malformed("a request")),
        }
    }
}
