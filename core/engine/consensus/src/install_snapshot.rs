//! The three reasons for which a node installs a snapshot: its leader has purged entries that it
//! lacks, its system database is damaged, or it is a dial-out replica that is new or far behind.
//!
//! All fetch it in the same way. They differ in how they make sure that it continues this node's
//! history, and in whether Raft takes part in the installation.

use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::error::Result;
use quorumlite_system::proto::View;
use quorumlite_transport::Peer;

use crate::errors::not_ready;
use crate::follow::other_history;
use crate::proto::{InstallSnapshotRequest, SnapshotResponse};
use crate::snapshot::receiver::Received;
use crate::snapshot::source::{MemberSource, Source};
use crate::timing::READ_LEASE_WAIT;
use crate::types::{self, LogId, Vote};
use crate::{Consensus, MemberEntry, codec};

/// A log that does not advance for this long may need the leader's snapshot, which takes
/// precedence.
const LOG_STALL: Duration = Duration::from_secs(2);

/// A member that lacks purged entries.
impl Consensus {
    /// Answers the `InstallSnapshot` request of `leader` once the snapshot is installed.
    pub async fn install_from_leader(&self, leader: &Peer, body: Bytes) -> Result<Bytes> {
        self.service.check_admitted()?;
        let request: InstallSnapshotRequest = codec::decode(body, "a snapshot")?;
        self.service.check_recipient(&request.directory)?;
        let installed = self.install_requested(leader, request).await;
        installed.inspect_err(|error| self.transfers.record_failure(error))
    }

    async fn install_requested(
        &self,
        leader: &Peer,
        request: InstallSnapshotRequest,
    ) -> Result<Bytes> {
        let vote = codec::vote_from_proto(request.vote)?;
        // The address in the handshake is newer if the leader has moved. There is none if it opened
        // the connection while it was joining.
        let address = leader.address.clone().unwrap_or(request.address);
        let mut sources = vec![self.source_at(&leader.node_id, address)];

        let received = self.receiver.fetch_system_database(&sources[0], request.min_index).await?;
        if types::term_of(&received.last) > vote.leader_id.term {
            return Err(not_ready("the sender of the snapshot is no longer the leader"));
        }
        self.service.check_snapshot(&received.last, &vote).await?;

        for member in types::members(received.meta.last_membership.membership()) {
            if member.node_id != self.node_id() && member.node_id != leader.node_id {
                sources.push(self.source_of(&member));
            }
        }
        self.receiver.fetch_databases(self.store(), &received, &sources).await?;
        // Raft counts the answer as a confirmation of the leader, like that of an append.
        self.read_leases.extend_horizon(READ_LEASE_WAIT);
        let own_vote = self.install_through_raft(vote, received).await?;
        Ok(codec::encode(&SnapshotResponse { vote: Some(codec::vote_to_proto(&own_vote)) }))
    }
}

/// A member whose system database is damaged.
impl Consensus {
    /// Replaces the system database with that of `donor`, which has applied `donor_index`.
    ///
    /// The image is installed only after Raft has delivered its last entry. The log thus still
    /// continues the database, and any later snapshot from the leader is newer than the image.
    pub async fn repair_from(&self, donor: &MemberEntry, donor_index: u64) -> Result<()> {
        // The next entry may be the one that this replica cannot apply.
        let min_index = donor_index.min(self.database.applied_index() + 1);
        let fetch = async {
            self.wait_delivered(donor_index).await?;
            self.receiver.fetch_system_database(&self.source_of(donor), min_index).await
        };
        let mut health = self.database.health().watch();
        let is_repaired = async { health.wait_for(|now| now.damage.is_none()).await.is_ok() };
        let received = tokio::select! {
            biased;
            // A snapshot from the leader has done it.
            true = is_repaired => return Ok(()),
            received = fetch => received?,
        };
        self.receiver.fetch_databases(self.store(), &received, &self.other_sources()).await?;
        let last = received.last;
        self.wait_delivered(last.index).await?;
        if self.log.term_at(last.index).is_some_and(|term| term != types::term_of(&last)) {
            return Err(not_ready("the source member's history differs from this node's log"));
        }
        self.install_outside_raft(received).await
    }

    /// Waits until Raft has passed the committed entry `index` to the state machine.
    async fn wait_delivered(&self, index: u64) -> Result<()> {
        let mut queued = self.apply.queued_index();
        while self.database.applied_index().max(*queued.borrow_and_update()) < index {
            if !matches!(env::timeout(LOG_STALL, queued.changed()).await, Ok(Ok(()))) {
                return Err(not_ready("this node's log has not caught up with the source member"));
            }
        }
        Ok(())
    }
}

/// A dial-out replica.
impl Consensus {
    /// The log index that a snapshot must include to replace this replica's data.
    pub fn min_snapshot_index(&self) -> u64 {
        let logged = self.log.state().last.map_or(0, |last| last.index);
        logged.max(self.database.applied_index())
    }

    /// Replaces this replica's data with that of `member`, at the log index `min_index` or later.
    pub async fn install_from_member(&self, member: impl Source, min_index: u64) -> Result<()> {
        let received = self.receiver.fetch_system_database(&member, min_index).await?;
        self.install_followed(received, member).await
    }

    /// Replaces the system database with `view`, and fetches its files from `member`. `patterns`
    /// are those of the device's token.
    pub async fn install_view(
        &self,
        view: View,
        patterns: &[String],
        member: impl Source,
    ) -> Result<()> {
        let received = self.receiver.write_view(view, patterns.to_vec()).await?;
        self.install_followed(received, member).await
    }

    async fn install_followed(&self, received: Received, member: impl Source) -> Result<()> {
        let last = received.last;
        self.check_continues(&last)?;
        self.receiver.fetch_databases(self.store(), &received, &[member]).await?;
        let committed = self.raft.with_raft_state(|state| state.local_committed().copied()).await;
        let committed = committed.map_err(|error| self.raft.stopped(&error))?;
        if committed.is_some_and(|committed| committed.index >= last.index) {
            // Raft ignores a snapshot that has no new entries.
            return self.install_outside_raft(received).await;
        }
        let vote = self.anonymous_vote(types::term_of(&last)).await?;
        self.install_through_raft(vote, received).await?;
        Ok(())
    }

    /// Fails unless a member's state at `last` may replace this replica's.
    fn check_continues(&self, last: &LogId) -> Result<()> {
        if last.index < self.min_snapshot_index() {
            return Err(not_ready("the member's snapshot is older than this replica's data"));
        }
        let logged = self.log.state().last.map(|own| (own.index, own.term));
        let applied = self.database.applied().position.map(|own| (own.index, own.term));
        let Some((own_index, own_term)) = logged.max(applied) else { return Ok(()) };
        let term = types::term_of(last);
        if term < own_term || (last.index == own_index && term != own_term) {
            return Err(other_history(own_index));
        }
        Ok(())
    }
}

/// The steps that they share.
impl Consensus {
    /// The other members as sources of databases, beginning with the leader.
    pub fn other_sources(&self) -> Vec<MemberSource> {
        let leader = self.leadership.leader();
        let others = self.membership.others();
        let mut sources: Vec<_> = others.map(|member| self.source_of(&member)).collect();
        sources.sort_by_key(|source| Some(source.node_id.as_str()) != leader.as_deref());
        sources
    }

    fn source_of(&self, member: &MemberEntry) -> MemberSource {
        self.source_at(&member.node_id, self.membership.address_of(member))
    }

    fn source_at(&self, node_id: &str, address: String) -> MemberSource {
        let client = self.leadership.client.clone();
        MemberSource { client, node_id: node_id.to_owned(), address }
    }

    /// Installs a snapshot that takes the place of the log, and returns this node's vote.
    async fn install_through_raft(&self, vote: Vote, received: Received) -> Result<Vote> {
        let response = self.raft.install_full_snapshot(vote, received.into_snapshot()).await;
        let response = response.map_err(|error| self.raft.stopped(&error))?;
        self.transfers.record_installed();
        Ok(response.vote)
    }

    /// Installs a snapshot whose last entry this node's Raft has already committed.
    async fn install_outside_raft(&self, received: Received) -> Result<()> {
        observe(|| Observed::Installing { index: received.last.index });
        self.apply.install(received.image).await?;
        self.transfers.record_installed();
        Ok(())
    }
}
