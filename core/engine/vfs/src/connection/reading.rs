//! Begins a read transaction, and reads its pages. Usually that needs no call to the node.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{ConflictCause, Error, ErrorCode, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Grant, State};
use quorumlite_pages::{Pages, Shape, SharedMemory};

use super::{Connection, Phase, Pinning};
use crate::client::should_retry;
use crate::dirty_pages::{Part, split};
use crate::header::{HEADER_BYTES, Header};
use crate::prediction::Prediction;

/// A transaction that has taken the write lock early this often begins without it.
const EARLY_ATTEMPTS: u32 = 3;
/// A transaction does not begin if the files are replaced this often meanwhile.
const BEGIN_ATTEMPTS: u32 = 100;
/// A transaction that has paused this often for a large WAL begins anyway.
const MAX_PAUSES: u32 = 4;
/// How long a connection that is being opened waits for the node.
const OPENING_TIME: Duration = Duration::from_secs(1);

/// What a snapshot is taken for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A transaction that is not expected to need the write lock.
    Read,
    /// A transaction that is. It asks for the lock first.
    Write,
    /// A look at the files as they are, without any overlay.
    Confirmed,
}

/// The header of the database at a version.
pub(super) struct KnownHeader {
    version: u64,
    header: Header,
}

impl Connection {
    /// Takes a snapshot, and first the write lock if the transaction probably writes. Returns
    /// whether SQLite must drop its page cache.
    pub(crate) fn begin_read(&mut self, prediction: &Prediction) -> Result<bool> {
        if self.overlays.has_draft() {
            return Ok(self.cache.begin(self.visible_version(self.version)));
        }
        let locks_early =
            prediction.writes && !self.is_speculative && !InjectedBug::LockLate.is_active();
        let purpose = if locks_early { Purpose::Write } else { Purpose::Read };
        let consistency = self.consistency_for(prediction);
        self.apply_locking_mode()?;
        self.begin(consistency, purpose)?;
        let mut pauses = 0;
        while locks_early && pauses < MAX_PAUSES && self.pause_before_reading() {
            pauses += 1;
            self.begin(consistency, purpose)?;
        }
        Ok(self.cache.begin(self.visible_version(self.version)))
    }

    /// See [`Prediction::changes_schema`].
    fn consistency_for(&self, prediction: &Prediction) -> Consistency {
        let chosen = self.options.consistency;
        let may_be_outdated = matches!(chosen, Consistency::None | Consistency::Session);
        let must_be_current = prediction.changes_schema && !self.is_speculative;
        // A device must be able to check its schema offline.
        if may_be_outdated && must_be_current && !self.is_on_device() {
            return Consistency::Linearizable;
        }
        chosen
    }

    fn is_on_device(&self) -> bool {
        match &self.files {
            Some(files) => files.memory.is_dial_out(),
            None => SharedMemory::open(self.mount.dir()).is_ok_and(|memory| memory.is_dial_out()),
        }
    }

    /// Reads the header for a connection that SQLite is opening, or gives zeros. The first
    /// transaction reads it again and reports any error, so only that one waits for the whole
    /// timeout.
    pub(crate) fn guess_header(&mut self, offset: u64, buffer: &mut [u8]) {
        if self.peek_briefly(offset, buffer).is_err() {
            buffer.fill(0);
        }
    }

    /// Whether another database has taken the name of a private one. Call this between transactions.
    pub(crate) fn is_replaced(&mut self) -> bool {
        let is_replaced = |error: Error| error.code() == ErrorCode::DatabaseReplaced;
        self.is_private
            && !self.has_current_files()
            && self.peek_briefly(0, &mut []).is_err_and(is_replaced)
    }

    fn peek_briefly(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let timeout = self.options.timeout;
        self.options.timeout = timeout.min(OPENING_TIME);
        let read = self.peek(offset, buffer);
        self.options.timeout = timeout;
        self.become_idle();
        read
    }

    /// Reads the header of the database as this node has it, outside a transaction.
    pub(super) fn peek(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let begun = self.begin(Consistency::None, Purpose::Confirmed);
        let read = begun.and_then(|()| self.read(offset, buffer));
        self.end_read();
        read
    }

    pub(super) fn begin(&mut self, consistency: Consistency, purpose: Purpose) -> Result<()> {
        self.become_active();
        let mut attempts = 0;
        let mut deadline = None;
        loop {
            let locks_early = purpose == Purpose::Write && attempts < EARLY_ATTEMPTS;
            let begun = self.try_begin(consistency, purpose, locks_early);
            if let Ok(true) = begun {
                self.version = self.snapshot.state.version;
                self.snapshot.is_settled = false;
                return Ok(());
            }
            self.end_read();
            self.files = None;
            match begun {
                Ok(_) if attempts < BEGIN_ATTEMPTS => attempts += 1,
                Ok(_) => return Err(quorumlite_pages::Error::NotOpen.into()),
                Err(error) if should_retry(&error, &mut deadline, self.options.timeout) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns false if the files have changed meanwhile.
    fn try_begin(
        &mut self,
        consistency: Consistency,
        purpose: Purpose,
        locks_early: bool,
    ) -> Result<bool> {
        if !self.has_current_files() {
            self.open()?;
        }
        self.refresh(consistency)?;
        // Nothing announces a new database.
        if !self.snapshot.has_files() {
            self.open()?;
        }
        let grant = if locks_early { self.lock_early()? } else { None };
        if grant.is_some() && self.has_moved() {
            return Ok(false);
        }

        if let Some(head) = grant.as_ref().and_then(|grant| self.own_head(grant)) {
            self.snapshot.assume(head);
            return Ok(self.has_current_files());
        }

        let pending_writes = self.files.as_ref().and_then(|files| files.memory.pending_writes());
        let is_lazy = self.pinning == Pinning::Lazy;
        if is_lazy {
            self.pinning = Pinning::Eager;
        }
        match self.snapshot.begin(self.id, is_lazy) {
            Ok(()) => {}
            Err(quorumlite_pages::Error::NotOpen) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        // Only now, because a file that fell behind until the snapshot may lack what was awaited.
        if !self.has_current_files() || !self.choose_overlay(pending_writes, purpose)? {
            return Ok(false);
        }
        Ok(grant.is_none_or(|grant| self.snapshot.overlay(grant)))
    }

    /// The head of `grant`, if a transaction can begin there without looking at the files. Single
    /// writes often need only the pages of their last commit. If they lose the lock and then need
    /// another page, they run again.
    fn own_head(&self, grant: &Grant) -> Option<State> {
        let is_possible =
            self.runs_single_writes && self.snapshot.has_files() && grant.pending.is_empty();
        grant
            .head
            .filter(|head| is_possible && head.exists() && head.version == self.last_commit.version)
    }

    /// Waits until the files have what a read at `consistency` must include.
    fn refresh(&mut self, consistency: Consistency) -> Result<()> {
        if consistency == Consistency::None {
            return Ok(());
        }
        let is_linearizable = consistency == Consistency::Linearizable;
        if let Some(files) = &self.files {
            let memory = &files.memory;
            if consistency == Consistency::Session {
                let index = memory.session_index.load(SeqCst);
                if memory.applied() < index {
                    self.call(Call::Reach(index))?;
                }
                return Ok(());
            }
            if !is_linearizable && memory.is_fresh() {
                // If only guests read, the lease ends now and then, and the next read renews it.
                if memory.is_writable() {
                    memory.read_lease.count_read(true);
                }
                return Ok(());
            }
        }
        self.call(Call::Refresh(is_linearizable))?;
        Ok(())
    }

    pub(crate) fn end_read(&mut self) {
        self.phase = Phase::Reading;
        self.unlock();
        if !self.overlays.has_draft() {
            self.snapshot.end();
        }
    }

    /// Fills `buffer` from `offset` of the snapshot, with zeros beyond its end.
    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let Shape { page_size, page_count } = self.shape();
        let page_size = page_size as usize;
        for Part { number, within, range } in split(offset, buffer.len(), page_size.max(1)) {
            let part = &mut buffer[range];
            let end = within + part.len();
            if number > page_count {
                part.fill(0);
            } else if part.len() == page_size {
                self.read_page(number, part)?;
            } else if number == 1 && end <= HEADER_BYTES {
                part.copy_from_slice(&self.header()?[within..end]);
            } else {
                let mut page = vec![0; page_size];
                self.read_page(number, &mut page)?;
                part.copy_from_slice(&page[within..end]);
            }
        }
        Ok(())
    }

    /// The header of the snapshot, or zeros if the database does not exist.
    pub(crate) fn header(&mut self) -> Result<Header> {
        self.cache.add(1);
        let version = self.visible_version(self.snapshot.state.version);
        if let Some(known) = &self.header
            && known.version == version
        {
            return Ok(known.header);
        }
        if let Some(header) = self.last_commit.header(version) {
            return Ok(header);
        }
        let mut header = [0; HEADER_BYTES];
        if self.exists() {
            let mut page = vec![0; self.shape().page_size as usize];
            self.read_page(1, &mut page)?;
            header.copy_from_slice(&page[..HEADER_BYTES]);
        }
        self.header = Some(KnownHeader { version, header });
        Ok(header)
    }

    fn read_page(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        self.cache.add(number);
        if self.read_overlay(number, page)? {
            return Ok(());
        }
        if self.snapshot.is_unsettled(number) {
            self.allow_pending_page()?;
        }
        if self.snapshot.read_unpinned(number, page) {
            return Ok(());
        }
        self.pin_again()?;
        match self.snapshot.read(number, page) {
            // The node fetches the page from another one. The transaction continues if nobody has
            // committed meanwhile.
            Err(quorumlite_pages::Error::DamagedPage(_)) => {
                self.open_after_damage()?;
                self.pin_again()?;
                Ok(self.snapshot.read(number, page)?)
            }
            read => Ok(read?),
        }
    }

    /// Takes the snapshot again after it was given up, which needs the version to be the last one.
    pub(super) fn pin_again(&mut self) -> Result<()> {
        if self.snapshot.is_pinned() {
            return Ok(());
        }
        self.become_active();
        if !self.snapshot.has_files() {
            self.open()?;
        }
        let state = self.snapshot.state;
        let begun = self.snapshot.begin(self.id, false);
        if self.snapshot.state.version == self.version {
            if self.is_writing() {
                self.snapshot.keep_pages();
            }
            return Ok(());
        }
        self.snapshot.end();
        self.snapshot.state = state;
        self.pinning = Pinning::TooLate;
        begun?;
        Err(snapshot_lost())
    }
}

fn snapshot_lost() -> Error {
    Error::conflict(
        ConflictCause::SnapshotLost,
        "the transaction has lost its snapshot: run it again",
    )
}
