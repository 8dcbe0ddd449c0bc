//! How a device with a token follows only its own databases.
//!
//! It gets neither the log nor the system database. It starts from a [`View`], from which it makes
//! a system database of its own, and then gets the commits of its databases. Those keep their log
//! indexes, so they have gaps, and cannot pass through Raft. The device syncs its files instead of
//! a log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::Result;
use quorumlite_base::token::Device;
use quorumlite_pages::proto::Change;
use quorumlite_system::proto::{Commits, Receipts, View};
use quorumlite_system::{Entry, EntryKind, Position};
use tokio::sync::oneshot;

use crate::apply::queue::Work;
use crate::follow::{BATCH_BYTES, SMALL_BACKLOG, other_history};
use crate::proto;
use crate::space::check_append;
use crate::types::EntryData;
use crate::{Consensus, codec};

/// How often a device looks whether the repair of a database has ended.
const REPAIR_INTERVAL: Duration = Duration::from_millis(50);

/// The member's side.
impl Consensus {
    /// A log index that includes every change that `device` may see. It need not be applied yet.
    ///
    /// # Errors
    /// `FORBIDDEN_TOKEN`.
    pub fn last_index_for(&self, device: &Device) -> Result<u64> {
        let token = self.database.token_of(device, self.log_time_us())?;
        Ok(self.pages.index.last(&token.patterns()).max(token.changed_index))
    }

    /// How many commits `device` lacks, which has applied the log index `theirs`. If they are not
    /// known singly, every entry up to the last of them counts.
    ///
    /// # Errors
    /// `FORBIDDEN_TOKEN`.
    pub fn lag_of(&self, device: &Device, theirs: u64) -> Result<u64> {
        let token = self.database.token_of(device, self.log_time_us())?;
        match self.pages.index.after(&token.patterns(), theirs) {
            Some(indexes) if theirs >= token.changed_index => Ok(indexes.len() as u64),
            _ => Ok(self.last_index_for(device)?.saturating_sub(theirs)),
        }
    }

    /// The applied entries that `device`, which is at `theirs`, lacks. `None` if it needs a view
    /// instead.
    ///
    /// # Errors
    /// `FORBIDDEN_TOKEN`; `CORRUPTION_HISTORY` if it has applied an entry that this node has not.
    pub fn entries_for(
        &self,
        device: &Device,
        theirs: Option<proto::LogId>,
    ) -> Result<Option<Vec<u64>>> {
        // In this order, so that the token has lost any name that was dropped and used again by
        // then.
        let mine = self.database.applied().position;
        let token = self.database.token_of(device, self.log_time_us())?;
        let Some((mine, theirs)) = mine.zip(theirs) else { return Ok(None) };
        let is_committed = self.log.term_at(mine.index) == Some(mine.term);
        let term = self.log.term_at(theirs.index).filter(|_| is_committed);
        if theirs.term > mine.term || term.is_some_and(|term| term != theirs.term) {
            return Err(other_history(theirs.index));
        }
        let patterns = token.patterns();
        let indexes = self.pages.index.after(&patterns, theirs.index);
        let Some(mut indexes) = indexes.filter(|_| theirs.index >= token.changed_index) else {
            return Ok(None);
        };
        indexes.retain(|index| *index <= mine.index);
        let backlog = self.mean_entry_bytes() * indexes.len() as u64;
        let states = || self.store().select(&patterns).into_iter();
        let is_worth = backlog <= SMALL_BACKLOG
            || backlog <= states().map(|(_, state)| state.shape().bytes()).sum();
        Ok(is_worth.then_some(indexes))
    }

    /// Reads the first of the entries `indexes`, without what concerns other writers. Returns none
    /// if the log no longer has them.
    pub async fn read_for(&self, device: u64, indexes: Vec<u64>) -> Vec<proto::Entry> {
        let export = self.export.clone();
        let read = move |index| {
            let entry = export.to_ship(index, index, 0).ok()?.pop()?;
            let body = commits_to_share(decode_commits(entry.payload).ok()?, device).ok()?;
            Some(proto::Entry { term: entry.term, index, body })
        };
        let read_batch = move || {
            let mut batch = Vec::new();
            let mut bytes = 0;
            for entry in indexes.into_iter().map_while(read) {
                bytes += entry.body.len();
                batch.push(entry);
                if bytes >= BATCH_BYTES {
                    break;
                }
            }
            Ok(batch)
        };
        blocking(read_batch).await.unwrap_or_default()
    }

    /// What `device` may know about the applied state.
    pub async fn view_for(self: &Arc<Self>, device: Device) -> Result<View> {
        // Only the apply thread sees the files and the system database at the same entry.
        let (reply, view) = oneshot::channel();
        let this = self.clone();
        let describe = move || {
            let token = this.database.token_of(&device, this.log_time_us());
            _ = reply.send(token.map(|token| {
                let catalog = this.store().select(&token.patterns());
                View::new(&this.database.applied(), catalog, token)
            }));
        };
        self.apply.queue.send(Work::Run(Box::new(describe))).await?;
        view.await.map_err(|_| quorumlite_base::error::Error::closed())?
    }
}

/// The patterns are exhaustive, so that a new field does not reach devices by accident.
fn commits_to_share(commits: Commits, device: u64) -> Result<Bytes> {
    let Commits {
        timestamp_us,
        changes,
        database,
        receipts,
        id: _,
        acknowledgements: _,
        records: _,
    } = commits;
    let Receipts {
        mut receipts,
        forgets_keys,
        skips_read_leases: _,
        drops_database: _,
        permissions: _,
    } = codec::decode(receipts, "a commit")?;
    receipts.retain(|receipt| receipt.device.as_ref().is_some_and(|sender| sender.id == device));
    let receipts = codec::encode(&Receipts { receipts, forgets_keys, ..Receipts::default() });
    // The token may not cover the new name of a renamed database.
    let changes =
        changes.into_iter().map(|change| Change { renamed_to: String::new(), ..change }).collect();
    let commits = Commits { timestamp_us, changes, database, receipts, ..Commits::default() };
    Ok(codec::commits_to_entry(&commits).0)
}

/// Fails unless `body` has commits that need no other entry.
fn decode_commits(body: Bytes) -> Result<Commits> {
    let is_whole =
        |change: &Change| !change.is_chunk && change.chunks == 0 && change.renamed_from.is_none();
    match codec::decode_data(&EntryData(body))? {
        EntryKind::Commits(commits) if commits.changes.iter().all(is_whole) => Ok(commits),
        _ => Err(codec::malformed("a batch of entries")),
    }
}

/// The device's side.
impl Consensus {
    /// Applies the commits that the member has `sent`, durably.
    pub async fn apply_selected(&self, sent: Vec<proto::Entry>) -> Result<()> {
        check_append(&self.database, sent.iter().map(|entry| entry.body.len()).sum()).await?;
        let mut entries = Vec::new();
        for proto::Entry { term, index, body } in sent {
            // A copy, because the body is a slice of the connection's buffer.
            let commits = decode_commits(Bytes::copy_from_slice(&body))?;
            if entries.last().is_some_and(|last: &Entry| last.position.index >= index) {
                return Err(codec::malformed("a batch of entries"));
            }
            // A member would apply such a commit from its log after the repair.
            while self.store().replicas().is_fetching(&commits.database) {
                env::sleep(REPAIR_INTERVAL).await;
            }
            let position = Position { term, index };
            let kind = EntryKind::Commits(commits);
            entries.push(Entry { position, kind });
        }
        if entries.is_empty() {
            Ok(())
        } else {
            self.apply.queue.request(|reply| Work::ApplySelected(entries, reply)).await
        }
    }
}
