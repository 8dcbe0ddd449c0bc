//! [`ControlEntries`]: barriers, void decisions, clock resets, replica checks and loads.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::impls::ProgressResponder;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, Result};
use quorumlite_log::Log;
use quorumlite_sqlite::{Database, Hold, LoadAction, LoadStep};

use super::proposer::skipped;
use crate::consensus::clock::Clock;
use crate::consensus::codec;
use crate::consensus::codec::ProposedBatch;
use crate::consensus::handle::RaftHandle;
use crate::consensus::integrity::startup_check;
use crate::consensus::read_leases::{Commit, ReadLeases};
use crate::consensus::timing::HEARTBEAT;
use crate::consensus::types::{EntryData, NodeId, Payload, TypeConfig, term_of};

/// The timeout for applying a decision.
const DECISION_TIMEOUT: Duration = Duration::from_secs(10);

/// Appends control entries on the leader, bypassing the batching of client commands.
pub(crate) struct ControlEntries {
    pub(in crate::consensus) raft: RaftHandle,
    pub(in crate::consensus) log: Log,
    pub(in crate::consensus) database: Database,
    pub(in crate::consensus) clock: Clock,
    pub(in crate::consensus) read_leases: Arc<ReadLeases>,
}

impl ControlEntries {
    /// Commits an empty entry and returns its index. Leader only.
    pub(crate) async fn log_barrier(&self) -> Result<u64> {
        match self.raft.write_blank().await {
            Ok(response) => Ok(response.log_id.index),
            Err(e) => Err(self.raft.write_error(e)),
        }
    }

    /// Makes every replica hash its content at the returned index. Leader only.
    pub(crate) async fn check_replicas(&self) -> Result<u64> {
        let batch = ProposedBatch { timestamp_us: 0, commands: Vec::new(), check_replicas: true };
        match self.raft.client_write(batch.to_entry()).await {
            Ok(response) => Ok(response.log_id.index),
            Err(e) => Err(self.raft.write_error(e)),
        }
    }

    /// Voids the commands at `index`, which no node may have applied. Index 0 only releases holds.
    /// Leader only.
    pub(crate) async fn void_command(&self, index: u64) -> Result<u64> {
        match self.raft.client_write(self.void_entry(index)).await {
            Ok(response) => Ok(response.log_id.index),
            Err(e) => Err(self.raft.write_error(e)),
        }
    }

    fn void_entry(&self, index: u64) -> EntryData {
        codec::void_to_entry(index, self.database.health().get().full_at == Some(index))
    }

    /// The request that keeps members from committing entry `index` until this leader decides.
    /// `None` if this node does not lead.
    pub(crate) fn hold(&self, index: u64) -> Option<Hold> {
        let metrics = self.raft.current_metrics();
        let after = metrics.last_log_index.unwrap_or(0);
        let hold = Hold { index, term: metrics.current_term, after };
        (metrics.state == ServerState::Leader).then_some(hold)
    }

    /// Whether no former member can have acknowledged entry `index`: either this leader proposed
    /// it, or the membership has not changed since.
    pub(crate) fn is_unanswered(&self, index: u64) -> bool {
        let metrics = self.raft.current_metrics();
        let settled = metrics.membership_config.log_id().is_none_or(|id| id.index < index);
        settled || self.is_of_this_term(index)
    }

    fn is_of_this_term(&self, index: u64) -> bool {
        self.log.term_at(index) == Some(self.raft.current_metrics().current_term)
    }

    /// Whether a member cannot have applied the entry `index`: this leader proposed it, and the member's log
    /// ends before it.
    pub(crate) fn is_behind(&self, node_id: &str, index: u64) -> bool {
        let metrics = self.raft.current_metrics();
        let matched = metrics.replication.as_ref().and_then(|r| r.get(&NodeId::from(node_id)));
        matched.is_some_and(|at| at.as_ref().is_none_or(|at| at.index < index))
            && self.is_of_this_term(index)
    }

    /// Appends the decision on `hold`: void the entry or release it. Members wait for this or for
    /// the end of the term. Returns the decision's index once it is applied.
    pub(crate) async fn decide(&self, hold: Hold, voids: bool) -> Option<u64> {
        let index = if voids { hold.index } else { 0 };
        while self.raft.current_metrics().current_term == hold.term
            && self.raft.failure.get().is_none()
        {
            let (responder, result) = ProgressResponder::<TypeConfig, _>::complete_only();
            let leader = crate::consensus::types::log_id(hold.term, 0).leader_id;
            let entry = self.raft.write(self.void_entry(index)).with_leader(leader);
            if entry.responder(responder).await.is_err() {
                return None;
            }
            match env::timeout(DECISION_TIMEOUT, result).await {
                // The leader's lease has lapsed briefly.
                Ok(Ok(Err(e))) => {
                    tracing::debug!(error = %e, "a control entry has not been appended to the log yet");
                    env::sleep(HEARTBEAT).await;
                }
                Ok(Ok(Ok(response))) => return Some(response.log_id.index),
                // A release is applied only after the running command, so do not wait for it.
                _ => return None,
            }
        }
        None
    }

    /// Resets command time to this node's clock. Leader only.
    ///
    /// # Errors
    /// `Config` (`CONFIG_CLOCK`) if command time is not ahead of the clock.
    pub(crate) async fn reset_clock(&self) -> Result<u64> {
        let recorded = self.database.applied().timestamp_us;
        let now = self.clock.stamp_us(recorded);
        if recorded <= now {
            return Err(Error::config(
                "CONFIG_CLOCK",
                "the time of the last command is not ahead of the leader's clock: there is \
                 nothing to reset. If that clock is wrong, correct it first, or transfer \
                 leadership to another node",
            ));
        }
        match self.raft.client_write(codec::clock_to_entry(now)).await {
            Ok(response) => Ok(response.log_id.index),
            Err(e) => Err(self.raft.write_error(e)),
        }
    }

    /// Executes a step of a load and returns its log index. Leader only.
    ///
    /// # Errors
    /// `Conflict` (`LOAD_SUPERSEDED`) or `Config` (`CONFIG_LOAD`), identically on every replica.
    pub(crate) async fn load(&self, step: &LoadStep) -> Result<u64> {
        let mut entry = codec::load_step_to_proto(step);
        entry.timestamp_us = self.clock.stamp_us(self.database.applied().timestamp_us);
        let (entry, begun) = (codec::load_to_entry(&entry), env::now());
        let response = self.raft.client_write(entry).await.map_err(|e| self.raft.write_error(e))?;
        if matches!(step.act, LoadAction::Install { .. } | LoadAction::Vacuum) {
            let (term, index) = (term_of(&response.log_id), response.log_id.index);
            self.read_leases.wait(Commit { term, index, took: Some(env::since(begun)) }, 0).await;
        }
        match response.data.into_iter().next() {
            Some(result) => result.map(|_| response.log_id.index),
            // The entry is behind a halt, or an image skipped it.
            None => {
                let halted = self.database.halted();
                let error = halted.map_or_else(skipped, |halted| halted.error());
                Err(error.with_effect(Effect::Unknown))
            }
        }
    }

    /// How many commands the entry at log index `index` holds; none if it holds something else,
    /// or is not in the log (any more).
    pub(crate) fn commands_at(&self, index: u64) -> Result<Option<usize>> {
        let records =
            self.log.read(index..index + 1, 0).map_err(|e| startup_check::read_error(&e))?;
        let Some(record) = records.into_iter().next() else { return Ok(None) };
        match codec::payload_from_bytes(record.payload)? {
            // The final step of a load can be voided like a command.
            Payload::Normal(data) if codec::installs(&data) => Ok(Some(1)),
            Payload::Normal(data) if codec::is_commands(&data) => {
                Ok(Some(codec::batch_from_entry(data)?.commands.len()))
            }
            _ => Ok(None),
        }
    }
}
