//! Moves leadership away from a node that cannot use a database's file.
//!
//! The leader runs single writes on its own files and derives the records of feeds from them, so its
//! full disk or damaged file would stop the writes of all nodes.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind};

use super::Databases;

/// A fault must be seen at two successive checks, so a quick repair causes no election.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);

impl Databases {
    /// Runs until it is dropped, or Raft stops.
    pub(super) async fn hand_over_after_faults(&self) {
        let consensus = &self.replica.consensus;
        let mut watch = consensus.leadership.watch_leader();
        let mut had_fault = false;
        loop {
            if !self.leads_other_voters() {
                if !watch.state_changed().await {
                    return;
                }
                continue;
            }
            let has_fault = self.has_fault();
            if std::mem::replace(&mut had_fault, has_fault) && has_fault {
                self.peers.poll_all().await;
                if let Some(successor) = self.peers.sound_voter() {
                    match consensus.leadership.transfer_leadership(&successor).await {
                        Ok(()) => tracing::warn!(successor, "this leader cannot use a database"),
                        Err(error) => tracing::debug!(%error, "leadership was not transferred"),
                    }
                }
            }
            env::sleep(env::coalesced_delay(CHECK_INTERVAL)).await;
        }
    }

    /// Makes the failure of a write retryable if it is this leader's own, and another voter can take over.
    pub(crate) fn retry_elsewhere(&self, error: Error) -> Error {
        let is_about_file =
            error.code() == ErrorCode::SQLITE_FULL || error.kind() == ErrorKind::Corruption;
        if !is_about_file || !self.has_fault() || self.peers.sound_voter().is_none() {
            return error;
        }
        let message = format!(
            "the leader cannot use a database, and is handing over: retry later ({})",
            error.message()
        );
        Error::new(ErrorCode::DatabaseUnavailable, message).with_effect(error.effect())
    }

    pub(super) fn leads_other_voters(&self) -> bool {
        let consensus = &self.replica.consensus;
        consensus.leadership.is_leader() && consensus.membership.voter_ids().len() > 1
    }

    fn has_fault(&self) -> bool {
        // Committing a deleted or replaced file needs the old pages only for feeds.
        let can_commit = |name: &str| {
            self.store.replicas().is_undecided(name)
                && self.replica.consensus.database().feeds_of(name).is_empty()
        };
        self.store.problems().iter().any(|(name, _)| !can_commit(name))
            || self.store.places().full_folder().is_some()
    }
}
