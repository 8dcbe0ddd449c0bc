//! Appends the entries that the leader has decided.

use futures_util::FutureExt;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_system::CommandResult;

use crate::codec;
use crate::handle::not_leader;
use crate::raft::Consensus;
use crate::read_leases::Commit;
use crate::space::Growth;
use crate::types::{EntryData, TypeConfig, log_id};

impl Consensus {
    /// Commits an empty entry and returns its index. Leader only.
    pub async fn log_barrier(&self) -> Result<u64> {
        let response = self.raft.write_blank().await.map_err(|e| self.raft.write_error(e))?;
        Ok(response.log_id.index)
    }

    /// Sets the log time back to this node's clock, and returns the log index. Leader only.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if the log time is not ahead of the clock.
    pub async fn reset_clock(&self) -> Result<u64> {
        let recorded = self.database.timestamp_us();
        let now = self.clock.stamp_us(recorded);
        if recorded <= now {
            return Err(Error::invalid(
                "the time of the last write is not ahead of the leader's clock: there is nothing \
                 to reset. If that clock is wrong, correct it first, or transfer leadership to \
                 another node",
            ));
        }
        let response = self.raft.client_write(codec::clock_to_entry(now)).await;
        Ok(response.map_err(|e| self.raft.write_error(e))?.log_id.index)
    }

    /// The time that an entry would get now, in microseconds since 1970.
    pub fn log_time_us(&self) -> i64 {
        let recorded = self.database.timestamp_us();
        self.clock.stamp_us(recorded).max(recorded)
    }

    /// Appends `entry` if this node still leads in `term`, and waits until it has applied it.
    /// Without `growth`, it is accepted on a full disk too.
    ///
    /// It calls `when_logged` if the entry is in this node's log and not yet applied. Returns the
    /// result if it is a command, unless applying was paused meanwhile.
    ///
    /// # Errors
    /// `SQLITE_FULL`, `LEADER_CHANGED`, or one whose effect is unknown.
    pub async fn append(
        &self,
        term: u64,
        entry: EntryData,
        growth: Growth,
        when_logged: Option<&(dyn Fn() + Sync)>,
    ) -> Result<(Commit, Option<CommandResult>)> {
        let begun = env::now();
        let bytes = self.space.admit(&self.database, entry.0.len() as u64, growth)?;
        let (responder, mut result) = ProgressResponder::<TypeConfig, _>::complete_only();
        let lost = || Error::closed().with_effect(Effect::Unknown);
        let appended = async {
            let write = self.raft.write(entry).with_leader(log_id(term, 0).leader_id);
            write.responder(responder).await.map_err(|_| lost())?;
            let mut early = None;
            if let Some(when_logged) = when_logged {
                // Raft handles its messages in order, so it has refused or logged the entry after
                // this.
                self.raft.with_raft_state(|_| ()).await.map_err(|_| lost())?;
                // A task that has used up its budget would otherwise miss a result that is there.
                early = tokio::task::unconstrained(&mut result).now_or_never();
                early.is_none().then(when_logged);
            }
            let response = match early {
                Some(response) => response,
                None => result.await,
            };
            let response = response.map_err(|_| lost())?.map_err(|e| not_written(&e))?;
            let index = response.log_id.index;
            // The entry is answered at once while applying is paused.
            self.apply.applied().wait_for(|applied| *applied >= index).await.map_err(|_| lost())?;
            Ok((Commit { term, index, took: Some(env::since(begun)) }, response.data))
        };
        let appended = appended.await;
        self.space.answered(bytes);
        appended
    }
}

fn not_written(error: &ClientWriteError<TypeConfig>) -> Error {
    let leader = match error {
        // It was never appended.
        ClientWriteError::ForwardToLeader(to) => return not_leader(to.leader_id.clone()),
        ClientWriteError::LogEntryDiscarded(to) => to.leader_id.as_ref().map(ToString::to_string),
        _ => None,
    };
    Error::new(ErrorCode::LeaderChanged, "the leader changed during the write")
        .with_effect(Effect::Unknown)
        .with_leader(leader)
}
