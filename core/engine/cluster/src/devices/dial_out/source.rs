//! [`Source`]: serves a member's log and pages to dial-out replicas.
//!
//! Each request carries the replica's position. No answer depends on an earlier one, and the member
//! waits for no replica.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::token::Device;
use quorumlite_pages::proto::FetchRequest;
use quorumlite_transport::{Peer, recheck_compatible};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::codec;
use crate::devices::SightingLog;
use crate::proto::{FollowRequest, FollowResponse, Method, OutboxPositions, ViewRequest};
use crate::replica::Replica;
use crate::routing::deadline::deadline;
use crate::routing::reads::Reads;
use crate::writes::Writes;
use quorumlite_consensus::{Requester, not_ready, other_history};

/// How long this member may take to catch up with a replica that comes from another.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Source {
    replica: Arc<Replica>,
    reads: Arc<Reads>,
    sightings: SightingLog,
    stopped: CancellationToken,
}

impl Source {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        reads: &Arc<Reads>,
        writes: &Arc<Writes>,
    ) -> Arc<Self> {
        Arc::new(Self {
            replica: replica.clone(),
            reads: reads.clone(),
            sightings: SightingLog::new(replica, writes),
            stopped: CancellationToken::new(),
        })
    }

    /// Serves until `stop`, which ends the waiting polls so that they do not delay the shutdown.
    pub(crate) fn start(self: Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        let stop = stop.clone();
        env::spawn_tracked(tasks, async move {
            stop.run_until_cancelled(self.sightings.run()).await;
            self.stopped.cancel();
        });
    }

    /// Answers `Follow`, `FetchView`, `FetchSystemDatabase` or `FindOutboxPositions`.
    pub(crate) async fn handle(&self, peer: &Peer, method: Method, body: Bytes) -> Result<Bytes> {
        let answer = async {
            self.check_serving()?;
            match (method, &peer.device) {
                (Method::Follow, _) => self.follow(peer, codec::decode(body, "a poll")?).await,
                (Method::FetchView, Some(device)) => self.view(device, body).await,
                (Method::FetchSystemDatabase, None) => self.system_pages(body).await,
                (Method::FindOutboxPositions, device) => {
                    self.outbox_positions(device.as_ref().map_or(0, |device| device.id), body).await
                }
                _ => Err(codec::malformed("a replica's request")),
            }
        };
        let answer = self.stopped.run_until_cancelled(answer).await;
        let answer =
            answer.unwrap_or_else(|| Err(Error::closed())).map_err(|e| match e.code() {
                ErrorCode::CorruptionHistory
                | ErrorCode::ForbiddenToken
                | ErrorCode::NoLeader
                | ErrorCode::SnapshotReplaced => e,
                // The advice in these messages is for this member's application.
                ErrorCode::NotAMember => self.unavailable("it is no longer in the cluster"),
                ErrorCode::Closed => self.unavailable("it is closing"),
                _ => self.unavailable(e.message()),
            })?;
        // The answer may contain a feature version that was raised meanwhile.
        recheck_compatible(&*self.replica.identity, peer)?;
        Ok(answer)
    }

    async fn view(&self, device: &Device, body: Bytes) -> Result<Bytes> {
        let request: ViewRequest = codec::decode(body, "a request for a view")?;
        self.catch_up_with(request.min_index).await?;
        Ok(codec::encode(&self.replica.consensus.view_for(device.clone()).await?))
    }

    async fn system_pages(&self, body: Bytes) -> Result<Bytes> {
        let request: FetchRequest = codec::decode(body, "a request for pages")?;
        self.catch_up_with(request.min_index).await?;
        let images = &self.replica.consensus.images;
        Ok(codec::encode(&images.serve(request, Requester::DialOutReplica).await?))
    }

    /// Finds the writes of the device `sender` that are in a copy of a database. Only the latest
    /// position of an outbox is stored, so this fails if that may be of a later commit. The replica
    /// then takes a newer copy.
    async fn outbox_positions(&self, sender: u64, body: Bytes) -> Result<Bytes> {
        let mut positions: OutboxPositions = codec::decode(body, "the positions of an outbox")?;
        self.replica.wait_applied(positions.index, env::now() + CATCH_UP_TIMEOUT).await?;
        let consensus = self.replica.consensus.clone();
        blocking(move || {
            let mut last_index = 0;
            for epoch in &mut positions.epochs {
                let last = consensus.system_database().outbox_position(epoch)?;
                let last = last.filter(|last| last.device == sender).unwrap_or_default();
                epoch.sequence = last.sequence;
                last_index = last_index.max(last.index);
            }
            let database_index = consensus.store().state(&positions.database).index;
            if last_index.min(database_index) > positions.index {
                return Err(not_ready("a write from the outbox has arrived after the copy"));
            }
            Ok(codec::encode(&positions))
        })
        .await
    }

    /// The replica must not mistake this member's failure for its own.
    fn unavailable(&self, reason: &str) -> Error {
        not_ready(&format!("member {:?} reports: {reason}", self.replica.node_id()))
    }

    /// Sends replicas to another member if this one does not apply entries.
    fn check_serving(&self) -> Result<()> {
        self.replica.check_running()?;
        let database = self.replica.consensus.system_database();
        if database.health().get().is_paused() || database.applied_index() == 0 {
            Err(not_ready("it is not applying the log at the moment"))
        } else {
            Ok(())
        }
    }

    /// Waits until this member has applied `index`, which a replica has.
    async fn catch_up_with(&self, index: u64) -> Result<()> {
        if self.replica.consensus.system_database().applied_index() >= index {
            return Ok(());
        }
        let deadline = env::now() + CATCH_UP_TIMEOUT;
        if self.reads.shared_read_index(Consistency::Linearizable, deadline).await? < index {
            return Err(other_history(index));
        }
        self.replica.wait_applied(index, deadline).await
    }

    async fn follow(&self, peer: &Peer, request: FollowRequest) -> Result<Bytes> {
        let consensus = &self.replica.consensus;
        let received = env::now();
        let after = request.applied.map_or(0, |at| at.index);
        let device = peer.device.as_ref();
        self.catch_up_with(after).await?;
        if let Some(device) = device {
            self.sightings.note(device, consensus.lag_of(device, after)?, request.label.clone());
        }
        let check = || match device {
            Some(device) => {
                consensus.entries_for(device, request.applied).map(|entries| entries.is_none())
            }
            None => consensus.replica_needs_pages(&request, peer.build.oldest_feature_version),
        };
        let needs_pages = check()? || {
            self.wait_for_news(device, after, request.term, deadline(request.wait_ms)).await?;
            check()?
        };
        let (leader, term) = consensus.leadership.leader_in_term().unwrap_or_default();
        // In this order, so that the replica never understates its staleness.
        let mut response = FollowResponse {
            held_us: env::since(received).as_micros() as u64,
            staleness_us: consensus.reads.staleness().map(|age| age.as_micros() as u64),
            applied_index: self.last_index(device)?,
            needs_pages,
            leader,
            term,
            ..Default::default()
        };
        if env::InjectedBug::ServeUncommitted.is_active() {
            response.applied_index = consensus.last_log_index();
        }
        match device {
            _ if needs_pages || request.wait_ms == 0 || after >= response.applied_index => {}
            None => consensus.read_entries(after + 1, &mut response).await,
            Some(device) => match consensus.entries_for(device, request.applied)? {
                // The entry is being applied, and the next poll gets it.
                Some(indexes) if indexes.is_empty() => {}
                indexes => {
                    response.entries =
                        consensus.read_for(device.id, indexes.unwrap_or_default()).await;
                    response.needs_pages = response.entries.is_empty();
                }
            },
        }
        Ok(codec::encode(&response))
    }

    /// The log index that a replica must reach to be as current as this member.
    fn last_index(&self, device: Option<&Device>) -> Result<u64> {
        let consensus = &self.replica.consensus;
        device.map_or_else(
            || Ok(consensus.system_database().applied_index()),
            |device| consensus.last_index_for(device),
        )
    }

    /// Waits until an entry for the replica is applied after `index`, or the leader is not that of
    /// `term`.
    async fn wait_for_news(
        &self,
        device: Option<&Device>,
        index: u64,
        term: u64,
        deadline: Instant,
    ) -> Result<()> {
        let consensus = &self.replica.consensus;
        let mut applied = consensus.apply.applied();
        let mut leader = consensus.leadership.watch_leader();
        let mut tokens = consensus.system_database().watch_tokens();
        let token = device
            .map(|device| consensus.system_database().token_of(device, consensus.log_time_us()));
        let patterns = token.transpose()?.map(|token| token.patterns()).unwrap_or_default();
        let mut commits = consensus.pages.index.subscribe(&patterns);
        let mut awaited = None;
        while consensus.leadership.leader_in_term().map_or(0, |(_, term)| term) == term
            && env::now() < deadline
        {
            let applied_index = *applied.borrow_and_update();
            awaited = awaited.or(Some(self.last_index(device)?).filter(|last| *last > index));
            if awaited.is_some_and(|awaited| awaited <= applied_index) {
                break;
            }
            let changes = commits.iter_mut().map(|channel| channel.changed());
            let mut changes: FuturesUnordered<_> = changes.collect();
            // Nothing reports that a leader has fallen silent.
            let interval = self.replica.consensus.timing().leader_timeout();
            let next_check = deadline.min(env::now() + env::coalesced_delay(interval));
            tokio::select! {
                biased;
                Ok(()) = applied.changed(), if device.is_none() || awaited.is_some() => {}
                Some(Ok(())) = changes.next() => {}
                Ok(()) = tokens.changed(), if device.is_some() => {}
                _ = leader.changed(next_check) => {}
            }
            self.check_serving()?;
        }
        Ok(())
    }
}
