//! [`Entry`]: a committed log entry, and its effect on the system database.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::Rows;
use quorumlite_pages::proto::State;

use super::Writer;
use crate::feature_versions::REISSUE_FEATURE_VERSION;
use crate::outcome::{self, CommandResult};
use crate::proto::command::Action;
use crate::proto::{Command, Commits, KeyRotation, Receipts};
use crate::state::applied::Position;
use crate::state::keys::Key;
use crate::state::leases::ClaimResult;
use crate::state::{catalog, keys, permissions, sightings, tokens};
use crate::storage::rows::Table;

#[derive(Debug, Clone)]
pub struct Entry {
    pub position: Position,
    pub kind: EntryKind,
}

#[derive(Debug, Clone)]
pub enum EntryKind {
    /// A new leader's first entry, or a barrier.
    Blank,
    /// A membership, opaque here.
    Membership(Bytes),
    Commits(Commits),
    Command(Box<Command>),
    /// Sets the log time, even backwards.
    ResetClock(i64),
    /// Raises the feature version for later entries.
    FeatureVersion(u32),
}

impl Writer {
    pub(super) fn apply_entry(&mut self, entry: Entry) -> Result<Option<CommandResult>> {
        let Entry { position, kind } = entry;
        let mut result = None;
        if self.applied.position.is_some_and(|last| position.index <= last.index) {
            let index = position.index;
            let last = self.applied.index();
            return Err(fault(ErrorCode::NodeStopped, format!("entry {index} came after {last}")));
        }
        match kind {
            EntryKind::Blank => {}
            EntryKind::Membership(bytes) => self.applied.membership = Some((Some(position), bytes)),
            EntryKind::Commits(commits) => {
                let at = self.advance_clock(position, commits.timestamp_us)?;
                self.apply_commits(commits, at)?;
            }
            EntryKind::Command(command) => {
                let at = self.advance_clock(position, command.timestamp_us)?;
                let decided = self.apply_command(*command, at)?;
                // The cause of an error is visible once this entry is applied.
                result =
                    Some(decided.map_err(|e| e.index().map_or(e.clone().with_index(at.0), |_| e)));
            }
            EntryKind::ResetClock(time) => self.applied.timestamp_us = time,
            EntryKind::FeatureVersion(raised) => {
                // Two successive leaders may both have raised it.
                self.feature_versions.check(raised.max(self.applied.feature_version()))?;
                self.applied.raise(position.index, raised);
            }
        }
        self.applied.position = Some(position);
        Ok(result)
    }

    /// Returns the index and the log time of a write.
    fn advance_clock(&mut self, position: Position, timestamp_us: i64) -> Result<(u64, i64)> {
        self.feature_versions.check(self.applied.feature_version())?;
        if timestamp_us > self.applied.timestamp_us {
            self.applied.timestamp_us = timestamp_us;
            self.database.0.timestamp_term.store(position.term, Ordering::Relaxed);
        }
        Ok((position.index, self.applied.timestamp_us))
    }

    /// The leader has checked all of it, so nothing is decided here.
    fn apply_commits(&self, commits: Commits, at @ (index, now_us): (u64, i64)) -> Result<()> {
        let Commits { changes, database, receipts, acknowledgements, records, .. } = commits;
        let shared = &self.database.0;
        let rows = &self.database.0.rows;
        if let Some(change) = changes.last().filter(|change| !change.is_chunk) {
            catalog::store(rows, &database, State { index, ..change.result() });
        }
        for old_name in changes.iter().filter_map(|change| change.renamed_from.as_deref()) {
            catalog::store(rows, &old_name.database, State::default());
            keys::forget(rows, &old_name.database, index);
        }
        let Receipts { receipts, forgets_keys, drops_database, permissions: changed, .. } =
            Receipts::decode(receipts).map_err(|_| unreadable(index))?;
        // This comes first, so that the folder of a renamed database is never without one.
        if !changed.is_empty() {
            shared.permissions.send_modify(|all| permissions::store(rows, all, changed));
        }
        let old_names = changes.iter().filter_map(|change| change.renamed_from.as_deref());
        let last = changes.last().filter(|change| !change.is_chunk);
        for dropped in old_names.chain(last).filter(|change| !change.result().exists()) {
            shared.permissions.send_modify(|all| permissions::forget(rows, all, &dropped.database));
        }
        if forgets_keys {
            keys::forget(rows, &database, index);
        }
        if drops_database {
            shared.feeds.drop_all(rows, &database);
            shared.tokens.send_modify(|all| tokens::forget_database(rows, all, &database, index));
        }
        for receipt in receipts {
            if let Some(outbox) = receipt.outbox {
                outbox.store(rows, &receipt, index)?;
            }
            // A request that has failed leaves its key unused.
            if let Some(key) = Key::from_bytes(&receipt.key).filter(|_| !receipt.is_error)
                && !InjectedBug::ForgetKeys.is_active()
            {
                let mut totals = *shared.keys.lock();
                key.store(rows, &mut totals, (&database, index, now_us), &receipt.outcome)?;
                *shared.keys.lock() = totals;
                if let Some(device) = &receipt.device {
                    shared.key_quota.lock().charge(device.id, receipt.outcome.len(), now_us);
                }
            }
            if let Some(id) = receipt.id {
                shared.dedup.lock().record(index, &id, receipt.outcome);
            }
        }
        for condition in acknowledgements {
            shared.feeds.acknowledge(rows, &condition.name, condition.position())?;
        }
        shared.feeds.append(rows, &database, records, at);
        Ok(())
    }

    /// The outer error is a fault of this node. The inner one is the same on every replica.
    fn apply_command(
        &self,
        command: Command,
        at @ (index, _): (u64, i64),
    ) -> Result<CommandResult> {
        let Command { id: Some(id), action: Some(action), fence, age, records, .. } = command
        else {
            return Err(unreadable(index));
        };
        let shared = &self.database.0;
        let rows = &self.database.0.rows;
        if let Some(answer) = shared.dedup.lock().answer(&id) {
            return Ok(answer);
        }
        let leases = &shared.leases;
        let feeds = &shared.feeds;
        let no_rows = |()| Rows::default();
        let decided = match action {
            Action::Refuse(error) => Err(error.into()),
            _ if leases.check_fence(fence).is_err() => leases.check_fence(fence).map(no_rows),
            Action::TakeLock(claim) => Ok(leases.claim(rows, claim, (true, age), at).rows()),
            Action::RenewLock(claim) => Ok(leases.claim(rows, claim, (false, None), at).rows()),
            Action::ReleaseLock(claim) => {
                leases.release(rows, &claim.name, claim.holder);
                Ok(ClaimResult::Refused { left_us: 0 }.rows())
            }
            Action::IssueToken(token) => {
                let mut id = Ok(0);
                shared.tokens.send_modify(|all| id = tokens::issue(rows, all, token, at));
                Ok(Rows::new(vec!["device_id".to_owned()], vec![vec![id?.cast_signed().into()]]))
            }
            Action::UpdateToken(update) => {
                let mut updated = Ok(());
                shared.tokens.send_modify(|all| updated = tokens::update(rows, all, update, index));
                updated.map(no_rows)
            }
            Action::RevokeToken(name) => {
                let mut revoked = Ok(());
                let keeps_device = self.applied.feature_version() >= REISSUE_FEATURE_VERSION;
                shared
                    .tokens
                    .send_modify(|all| revoked = tokens::revoke(rows, all, &name, keeps_device));
                revoked.map(no_rows)
            }
            Action::RecordSightings(seen) => {
                // No access changes, so the connections that watch the tokens are not woken.
                shared.tokens.send_if_modified(|all| {
                    sightings::record(rows, all, seen, self.applied.timestamp_us);
                    false
                });
                Ok(Rows::default())
            }
            Action::RotateBackupKey(fingerprint) => {
                let rotation = KeyRotation { fingerprint, index };
                rows.put(Table::BackupKey.key(&[]), &rotation);
                *shared.key_rotation.lock() = Some(rotation);
                Ok(Rows::default())
            }
            Action::CreateFeed(feed) => {
                feeds.create(rows, feed, records.unwrap_or_default(), at).map(no_rows)
            }
            Action::DropFeed(name) => feeds.drop(rows, &name).map(no_rows),
            Action::ResumeFeed(resume) => feeds.resume(resume).map(no_rows),
            Action::Acknowledge(it) => match feeds.check(&it, leases) {
                Ok(()) => Ok(no_rows(feeds.acknowledge(rows, &it.name, it.position)?)),
                Err(error) => Err(error),
            },
        };
        let result = decided.map(|rows| outcome::done(index, rows));
        shared.dedup.lock().record(index, &id, outcome::encode(&result, usize::MAX));
        Ok(result)
    }
}

fn unreadable(index: u64) -> Error {
    let message = format!("log entry {index} cannot be read: if a newer version wrote it, upgrade");
    fault(ErrorCode::MalformedMessage, message)
}

fn fault(code: ErrorCode, message: String) -> Error {
    Error::new(code, message).with_retryable(false)
}
