//! Appends the commands that change locks, tokens, feeds and the backup key. The replicas decide
//! their results.

use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Effect, Result};
use quorumlite_consensus::{Commit, Growth, not_ready};
use quorumlite_system::leases::LONGEST_NAME;
use quorumlite_system::proto::{Command, RequestId};
use quorumlite_system::{Action, CommandResult, sightings, stored_error};

use super::decider::Decider;
use super::gates::{Entered, Subject, exclusive};
use crate::codec;
use crate::proto::CommandRequest;
use crate::routing::deadline::within;

impl Decider {
    /// Appends a command, and waits until its result may be sent.
    ///
    /// # Errors
    /// The command's own, which have a log index; otherwise as [`Decider::handle`].
    pub(crate) async fn handle_command(self: &Arc<Self>, request: CommandRequest) -> CommandResult {
        let CommandRequest { command, timeout_ms, read_lease } = request;
        let Some(Command { id: Some(id), action: Some(mut action), fence, .. }) = command else {
            return Err(codec::malformed("a command"));
        };
        let consensus = &self.replica.consensus;
        within(timeout_ms, async {
            consensus.leadership.check_leader()?;
            let entered = self.gates.enter(exclusive(changed_by(&action, id)?)).await;
            let term = self.current_term().await?;
            // Several members may report one device at the same time.
            if let Action::RecordSightings(seen) = &mut action {
                let tokens = consensus.system_database().watch_tokens();
                let now_us = consensus.log_time_us();
                sightings::keep_due(&tokens.borrow(), seen, now_us);
                if seen.devices.is_empty() {
                    return Ok(Vec::new());
                }
            }
            let command =
                Command { id: Some(id), action: Some(action), fence, ..Command::default() };
            let append = self.clone().append_command(command, term, entered);
            let (commit, result) = self.detach(append).await?;
            // A retry finds the stored result.
            let paused =
                || not_ready("the leader paused during the write").with_effect(Effect::Unknown);
            let result = result.ok_or_else(paused)?;
            if !InjectedBug::IgnoreReadLeases.is_active() {
                // Only a success tells the sender the index that its own reads must include.
                let own_lease = if result.is_ok() { read_lease } else { 0 };
                consensus.read_leases.wait(commit, own_lease).await;
            }
            result
        })
        .await
    }

    async fn append_command(
        self: Arc<Self>,
        mut command: Command,
        term: u64,
        _entered: Entered,
    ) -> Result<(Commit, Option<CommandResult>)> {
        let consensus = &self.replica.consensus;
        match &command.action {
            Some(Action::TakeLock(claim)) => {
                command.age = consensus.system_database().leases().age(&claim.name)
            }
            Some(Action::CreateFeed(feed)) => match self.records.first_records(term, feed).await? {
                Ok(records) => command.records = records,
                Err(refusal) => command.action = Some(Action::Refuse(stored_error(&refusal))),
            },
            _ => {}
        }
        command.timestamp_us = consensus.log_time_us();
        consensus.append(term, codec::command_to_entry(&command), Growth::default(), None).await
    }
}

/// What `action` may change, as far as decisions about commits depend on it.
///
/// # Errors
/// `MALFORMED_MESSAGE`.
fn changed_by(action: &Action, id: RequestId) -> Result<Vec<Subject>> {
    Ok(match action {
        Action::TakeLock(claim) | Action::RenewLock(claim)
            if claim.ttl_us <= 0 || claim.name.len().max(claim.node_id.len()) > LONGEST_NAME =>
        {
            return Err(codec::malformed("a request for a lock"));
        }
        Action::TakeLock(claim) | Action::ReleaseLock(claim) => {
            vec![Subject::Lock(claim.name.clone())]
        }
        Action::RenewLock(_) | Action::ResumeFeed(_) | Action::RotateBackupKey(_) => Vec::new(),
        Action::IssueToken(token) => vec![Subject::Token(token.name.clone())],
        Action::UpdateToken(update) => vec![Subject::Token(update.name.clone())],
        Action::RevokeToken(name) => vec![Subject::Token(name.clone())],
        Action::RecordSightings(_) => vec![Subject::Sightings],
        Action::CreateFeed(feed) => {
            let definition = codec::present(feed.definition.as_ref(), "a feed")?;
            let own =
                [Subject::Database(definition.database.clone()), Subject::Feed(feed.name.clone())];
            let is_shared = !definition.databases.is_empty();
            own.into_iter().chain(is_shared.then_some(Subject::SharedFeeds)).collect()
        }
        Action::DropFeed(name) => vec![Subject::Feed(name.clone())],
        Action::Acknowledge(acknowledgement) => vec![Subject::Feed(acknowledgement.name.clone())],
        Action::Refuse(_) => vec![Subject::Client(id.client())],
    })
}
