//! Sends the changed bytes of a write transaction to the node, and waits for the outcome.

use bytes::Bytes;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ConflictCause, Effect, ErrorCode, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Change, Commit, Condition, Empty, Reply, Resume, State};
use quorumlite_pages::{ChangeEncoder, Pages, Shape};

use super::last_commit::{Base, LastCommit};
use super::{Connection, Lock, Phase, Refusal};
use crate::client::is_node_gone;
use crate::errors::exclusive_mode;
use crate::header::{self, HEADER_BYTES};
use crate::mount::Options;
use crate::resume::resume;

/// What the next commit carries besides its pages.
#[derive(Default)]
pub(crate) struct Attachment {
    conditions: Vec<Condition>,
    pub(crate) receipts: Bytes,
    /// The receipts must reach the log even without pages.
    pub(crate) is_required: bool,
    /// Without pages or anything else for the log, the commit needs no confirmation.
    pub(crate) counts_as_read: bool,
    /// See `Commit.writes_through`.
    pub(crate) writes_through: bool,
}

impl Attachment {
    /// Whether it needs a log entry even if no page has changed.
    pub(crate) fn is_logged(&self) -> bool {
        self.is_required || !self.conditions.is_empty()
    }
}

impl Connection {
    /// Commits the pages `numbers`, which must increase, and waits until that is acknowledged.
    /// `read` provides them. Unless the transaction `keeps_reading`, it gives up its snapshot
    /// meanwhile, because the WAL could never be rewound if waiting writers held theirs.
    pub(crate) fn commit(
        &mut self,
        shape: Shape,
        numbers: impl IntoIterator<Item = u32>,
        read: impl FnMut(u32, &mut [u8]) -> Result<()>,
        keeps_reading: bool,
    ) -> Result<()> {
        if self.is_speculative {
            return self.commit_speculatively(shape, numbers, read);
        }
        let base = self.snapshot.state;
        let (change, pages) = self.encode_for_any_owner(shape, &Vec::from_iter(numbers), read)?;
        let state = change.result();
        if state.checksum == base.checksum && change.chunks == 0 {
            return self.commit_unchanged_pages();
        }
        if !self.is_writing() {
            return Err(exclusive_mode());
        }

        // The node needs a new file for a new database, and for another page size.
        let replaces_file = shape.page_size != base.page_size;
        if !keeps_reading || replaces_file {
            self.snapshot.end();
        }
        self.send_commit(change)?;
        self.last_commit = pages;
        self.continue_at(state);
        if replaces_file {
            self.snapshot.close_files();
            self.files = None;
            if keeps_reading {
                // Otherwise the files may have later commits when the transaction reads again.
                _ = self.pin_again();
            }
        }
        Ok(())
    }

    /// Ends a transaction that has written only what its pages already had.
    fn commit_unchanged_pages(&mut self) -> Result<()> {
        // Any of its pages may be like the pending one that it overwrites.
        if self.is_writing() && self.snapshot.has_pending() {
            self.cache.has_pending_pages = true;
        }
        if self.must_commit() { self.commit_without_pages() } else { Ok(()) }
    }

    /// Makes the `state` that it has just committed the one that SQLite sees.
    fn continue_at(&mut self, state: State) {
        self.cache.commit(state.version);
        self.id = state.id;
        self.version = state.version;
        // A pinned snapshot stays where it is, and SQLite has the newer pages itself.
        if !self.snapshot.is_pinned() {
            self.snapshot.state = state;
        }
    }

    /// As [`Connection::encode`], but starts again if the node's owner ends during the chunks.
    fn encode_for_any_owner(
        &mut self,
        shape: Shape,
        numbers: &[u32],
        mut read: impl FnMut(u32, &mut [u8]) -> Result<()>,
    ) -> Result<(Change, LastCommit)> {
        let is_owner = self.client.is_in_process();
        loop {
            let error = match self.encode(shape, numbers, &mut read) {
                Ok(encoded) => return Ok(encoded),
                Err(error) => error,
            };
            if !is_owner && self.is_writing() && is_node_gone(&error) {
                self.reclaim_lock()?;
                continue;
            }
            if error.code() == ErrorCode::CorruptionPages {
                // The transaction fails, but the next one finds a repaired file.
                _ = self.open_after_damage();
            }
            return Err(error);
        }
    }

    /// Returns the last part of a commit, once any chunks before it are in the log. The node's next
    /// owner then needs only that part. The second result has the new pages.
    fn encode(
        &mut self,
        shape: Shape,
        numbers: &[u32],
        mut read: impl FnMut(u32, &mut [u8]) -> Result<()>,
    ) -> Result<(Change, LastCommit)> {
        let base = self.snapshot.state;
        let keeps_file = shape.page_size == base.page_size;
        let needs_header = keeps_file && numbers.first() == Some(&1);
        let old_header = if needs_header { self.header()? } else { [0; HEADER_BYTES] };
        let old = Base { last_commit: &self.last_commit, snapshot: &mut self.snapshot };
        if !old.is_in_memory(shape, numbers) {
            self.pin_again()?;
        }
        let mut pages = LastCommit::default();
        let read_shared = |number, page: &mut [u8]| {
            self.cache.add(number);
            read(number, page)?;
            if number == 1 {
                header::make_shared(page, &old_header);
            }
            pages.add(number, page);
            Ok(())
        };
        // See `grace_time` for the fence.
        let interruption = self.interruption.as_ref().filter(|_| self.options.fence.is_none());
        let timeout = self.options.timeout;
        let send_chunk = |chunk| {
            let commit = new_commit(chunk, self.options, Attachment::default());
            self.client.call_unless(Call::Commit(commit), timeout, interruption).map(drop)
        };
        let mut old = Base { last_commit: &self.last_commit, snapshot: &mut self.snapshot };
        let old = keeps_file.then_some(&mut old as &mut dyn Pages);
        let encoder = ChangeEncoder { database: &self.name, base, shape };
        let change = encoder.encode(old, numbers.iter().copied(), read_shared, send_chunk)?;
        if change.chunks > 0 {
            self.client.call_unless(Call::AwaitChunks(Empty {}), timeout, interruption)?;
        }
        pages.version = change.result().version;
        Ok((change, pages))
    }

    /// Waits until `change` and the attachment are acknowledged, and with them the pending commits.
    fn send_commit(&mut self, change: Change) -> Result<()> {
        self.phase = Phase::Ending;
        // The request releases it, whatever its outcome.
        self.lock = Lock::Free;
        self.offer = None;
        let commit = new_commit(change, self.options, std::mem::take(&mut self.attachment));
        let reply = self.deliver(commit).inspect_err(|_| self.invalidate_cache())?;
        self.committed = reply.index;
        self.is_written_through = reply.is_written_through;
        self.note_offer(reply);
        self.note_settled();
        Ok(())
    }

    /// Sends `commit` to the node's owner, or to the next one if that process ends.
    fn deliver(&mut self, commit: Commit) -> Result<Reply> {
        // Read first, so that the commit can be in the log only after this index.
        let applied = self.files.as_ref().map_or(0, |files| files.memory.applied());
        let is_owner = self.client.is_in_process();
        let error = match self.call(Call::Commit(commit.clone())) {
            Err(error) if is_node_gone(&error) => error,
            result => return result,
        };
        let was_sent = error.effect() == Effect::Unknown;
        if is_owner && (was_sent || commit.is_confirmation()) {
            // This process has closed the node, and may be waiting for this thread to exit.
            return Err(error);
        }
        let request = Resume {
            commit: Some(commit),
            grant: Some(std::mem::take(&mut self.grant)),
            sent_after: was_sent.then_some(applied),
        };
        resume(&self.mount, request, applied, self.options.timeout)
    }

    /// Whether the transaction has yet to send its commit, even if it has changed no page.
    pub(crate) fn must_commit(&self) -> bool {
        let is_unchecked = InjectedBug::SkipEmptyCommitCheck.is_active();
        let is_read = self.attachment.counts_as_read || is_unchecked;
        let needs_node = self.attachment.is_logged() || !is_read;
        self.phase == Phase::Writing && !self.is_speculative && needs_node
    }

    /// Has the node confirm the version that the transaction saw, and log the attachment if
    /// necessary.
    pub(crate) fn commit_without_pages(&mut self) -> Result<()> {
        if !self.attachment.is_logged() {
            self.attachment.receipts.clear();
            if self.confirm_with_offer() {
                self.phase = Phase::Ending;
                self.attachment = Attachment::default();
                self.note_settled();
                return Ok(());
            }
        }
        self.send_commit(self.empty_change())
    }

    /// Confirms the version of a write transaction that has just begun, so that it need not commit
    /// unless it changes something. A failure ends the transaction.
    pub(crate) fn confirm_in_advance(&mut self) -> Result<Result<(), Refusal>> {
        if self.is_speculative {
            return Ok(Ok(()));
        }
        let commit = Commit { keeps_lock: true, continues: true, ..self.confirmation() };
        if let Err(error) = self.call(Call::Commit(commit)) {
            _ = self.end_write();
            let may_retry = is_node_gone(&error) || error.has_cause(ConflictCause::StaleBase);
            return if may_retry { Ok(Err(Refusal::Stale)) } else { Err(error) };
        }
        self.snapshot.is_settled = true;
        self.attachment.counts_as_read = true;
        Ok(Ok(()))
    }

    /// A commit that only asks whether the snapshot is of the last version.
    pub(super) fn confirmation(&self) -> Commit {
        new_commit(self.empty_change(), self.options, Attachment::default())
    }

    fn empty_change(&self) -> Change {
        Change {
            database: self.name.clone(),
            base_version: self.snapshot.state.version,
            base_checksum: self.snapshot.state.checksum,
            ..Change::default()
        }
    }

    /// Fails unless `condition` holds at present.
    pub(crate) fn check(&mut self, condition: Condition) -> Result<()> {
        self.call(Call::Check(condition)).map(drop)
    }

    pub(crate) fn set_conditions(&mut self, conditions: Vec<Condition>) {
        self.attachment.conditions = conditions;
    }
}

fn new_commit(change: Change, options: Options, attachment: Attachment) -> Commit {
    // A commit with pages is found in the log by its version.
    let needs_id = change.state.is_none() && attachment.is_logged();
    Commit {
        keeps_lock: change.is_chunk,
        change: Some(change),
        conditions: attachment.conditions,
        receipts: attachment.receipts,
        fence: options.fence,
        id: if needs_id { env::random::u64().unwrap_or(0) } else { 0 },
        is_linearizable: options.consistency == Consistency::Linearizable,
        continues: false,
        writes_through: attachment.writes_through,
    }
}
