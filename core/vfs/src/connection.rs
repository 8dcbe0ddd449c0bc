//! [`Connection`]: the transactions of one SQLite connection on one database, in any journal mode.
//!
//! Invariants:
//! - SQLite's page cache is dropped unless it holds the version that a transaction reads.
//! - Only a transaction that has asked for the write lock sees a pending page, other than the first
//!   one. It does not end before the outcome of that commit is known.
//! - A commit names the version on which it ran, so safety does not depend on the lock.
//! - A write transaction that changes no page commits too, because it may have found its work done in
//!   a version that is outdated or pending.

mod locking_mode;
mod wal_limit;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{self, Access, Change, Condition, Empty, Grant, Open, Resume};
use quorumlite_pages::{
    ChangeEncoder, MAIN, Pages, Paths, Shape, SharedMemory, names, set_shows_wal,
};

use self::locking_mode::LockingMode;
use crate::client::{Client, is_node_gone, should_retry};
use crate::dirty_pages::split;
use crate::errors::exclusive_mode;
use crate::mount::{Mount, Options};
use crate::prediction::Prediction;
use crate::resume::resume;
use crate::snapshot::Snapshot;

/// A transaction that has taken the write lock early this often begins without it.
const EARLY_ATTEMPTS: u32 = 3;
/// A transaction does not begin if the files are replaced this often meanwhile.
const BEGIN_ATTEMPTS: u32 = 100;
/// A transaction that has paused this often for a large WAL begins anyway.
const MAX_PAUSES: u32 = 4;
/// How long a connection that is being opened waits for the node.
const OPENING_TIME: Duration = Duration::from_secs(1);
const CACHE_WORDS: usize = 512;
const HEADER_BYTES: usize = 100;

pub(crate) struct Connection {
    mount: Arc<Mount>,
    name: String,
    paths: Paths,
    /// See [`Mount::keep_link`].
    _link: Option<Arc<()>>,
    pub(crate) options: Options,
    pub(crate) client: Client,
    /// Transactions write without the lock, and their commits are discarded.
    pub(crate) is_speculative: bool,
    /// The connection fails unless its database exists, so it cannot bring a dropped one back.
    pub(crate) must_exist: bool,
    pub(crate) access: Access,
    /// See [`crate::Native::begin_lazily`].
    pub(crate) is_lazy: bool,
    pub(crate) has_lost_snapshot: bool,
    pub(crate) attachment: Attachment,
    /// The log index of the last commit.
    committed: u64,
    /// The number of forks and the process ID when the descriptors were opened.
    process: (u64, u32),
    /// The node's memory, the epoch in which the files were opened, and the database file then.
    opened: Option<(Arc<SharedMemory>, u64, Option<FileId>)>,
    /// See `State::id`. Once it is set, this connection cannot use another database of the same name,
    /// because SQLite would not notice that the schema differs.
    id: u64,
    snapshot: Snapshot,
    /// The version that SQLite sees: that of the snapshot, or of its own later commit.
    version: u64,
    cache: Cache,
    /// The header of the database at a version. With a rollback journal, every transaction reads it.
    header: Option<(u64, [u8; HEADER_BYTES])>,
    lock: Lock,
    /// What came with the write lock. The node's next owner needs it to finish the commit.
    grant: Grant,
    phase: Phase,
    /// Whether the snapshot's pending commits are known to have succeeded.
    is_settled: bool,
    /// SQLite's cache may have pages of a commit that is not known to have succeeded.
    has_read_pending: bool,
    /// See [`crate::Native::set_runs_single_writes`].
    pub(crate) runs_single_writes: bool,
    /// The size of the real WAL in bytes after the last attempt to have it rewound.
    tried_wal_bytes: u64,
    locking_mode: LockingMode,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// No write transaction is open.
    Reading,
    Writing,
    /// The write transaction has tried to commit, and SQLite has yet to end it.
    Ending,
}

/// What the next commit carries besides its pages.
#[derive(Default)]
pub(crate) struct Attachment {
    conditions: Vec<Condition>,
    pub(crate) receipts: Bytes,
    /// The receipts must reach the log even without pages.
    pub(crate) is_required: bool,
    /// Without pages or anything else for the log, the commit needs no confirmation.
    pub(crate) counts_as_read: bool,
}

impl Attachment {
    /// Whether it needs a log entry even if no page has changed.
    pub(crate) fn is_logged(&self) -> bool {
        self.is_required || !self.conditions.is_empty()
    }
}

/// What SQLite's page cache may hold.
struct Cache {
    /// `None` if it must be dropped.
    version: Option<u64>,
    /// A bit for each page number, modulo their count.
    pages: Box<[u64; CACHE_WORDS]>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lock {
    Free,
    /// The node may revoke it until it is confirmed with this number.
    Early(u64),
    Held,
}

/// Why a transaction cannot write.
pub(crate) enum Refusal {
    /// Another transaction has the write lock, or another connection is in exclusive locking mode.
    Busy,
    /// Another has changed what this one may have read.
    Stale,
}

impl Connection {
    pub(crate) fn new(mount: Arc<Mount>, name: String) -> Connection {
        mount.users.fetch_add(1, SeqCst);
        let paths = mount.places.paths(&name);
        Connection {
            _link: mount.keep_link(&paths.database),
            paths,
            options: mount.options(),
            is_speculative: false,
            must_exist: name != MAIN && !mount.places.has_place(&name),
            access: Access::Write,
            is_lazy: false,
            has_lost_snapshot: false,
            attachment: Attachment::default(),
            committed: 0,
            mount,
            name,
            client: Client::default(),
            process: (fork::count(), std::process::id()),
            opened: None,
            id: 0,
            snapshot: Snapshot::default(),
            version: 0,
            cache: Cache { version: None, pages: Box::new([0; CACHE_WORDS]) },
            header: None,
            lock: Lock::Free,
            grant: Grant::default(),
            phase: Phase::Reading,
            is_settled: false,
            has_read_pending: false,
            runs_single_writes: false,
            tried_wal_bytes: 0,
            locking_mode: LockingMode::default(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.paths.database
    }

    /// The shape of the last snapshot. It has zeros if the database does not exist.
    pub(crate) fn shape(&self) -> Shape {
        self.snapshot.shape()
    }

    pub(crate) fn exists(&self) -> bool {
        self.snapshot.state.exists()
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.phase != Phase::Reading
    }

    pub(crate) fn index(&self) -> u64 {
        self.committed.max(self.snapshot.state.index)
    }

    /// Takes a snapshot, and first the write lock if the transaction probably writes. Returns whether
    /// SQLite must drop its page cache.
    pub(crate) fn begin_read(&mut self, prediction: &Prediction) -> Result<bool> {
        let writes =
            prediction.writes && !self.is_speculative && !InjectedBug::LockLate.is_active();
        let consistency = match self.options.consistency {
            Consistency::None | Consistency::Session
                if prediction.changes_schema && !self.is_speculative && !self.is_on_device() =>
            {
                Consistency::Linearizable
            }
            chosen => chosen,
        };
        self.apply_locking_mode()?;
        self.begin(consistency, writes)?;
        let mut pauses = 0;
        while writes && pauses < MAX_PAUSES && self.pause_before_reading() {
            pauses += 1;
            self.begin(consistency, writes)?;
        }
        let has_pending_pages = std::mem::take(&mut self.has_read_pending);
        if has_pending_pages && !InjectedBug::KeepPendingPagesInCache.is_active() {
            self.invalidate_cache();
        }
        let is_stale = self.cache.version.replace(self.version) != Some(self.version);
        if is_stale {
            self.cache.pages.fill(0);
        }
        Ok(is_stale)
    }

    /// A device must be able to check its schema offline.
    fn is_on_device(&self) -> bool {
        match &self.opened {
            Some((memory, ..)) => memory.is_dial_out(),
            None => SharedMemory::open(self.mount.dir()).is_ok_and(|memory| memory.is_dial_out()),
        }
    }

    /// Reads the header for a connection that SQLite is opening, or gives zeros. The first transaction
    /// reads it again and reports any error, so only that one waits for the whole timeout.
    pub(crate) fn guess_header(&mut self, offset: u64, buffer: &mut [u8]) {
        let timeout = self.options.timeout;
        self.options.timeout = timeout.min(OPENING_TIME);
        self.peek(offset, buffer).unwrap_or_else(|_| buffer.fill(0));
        self.options.timeout = timeout;
    }

    /// Reads the header of the database as this node has it, outside a transaction.
    fn peek(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let read = self.begin(Consistency::None, false).and_then(|()| self.read(offset, buffer));
        self.end_read();
        read
    }

    fn begin(&mut self, consistency: Consistency, writes: bool) -> Result<()> {
        self.leave_parent();
        let mut attempts = 0;
        let mut deadline = None;
        loop {
            let begun = self.try_begin(consistency, writes && attempts < EARLY_ATTEMPTS);
            if let Ok(true) = begun {
                self.version = self.snapshot.state.version;
                self.is_settled = false;
                return Ok(());
            }
            self.end_read();
            self.opened = None;
            match begun {
                Err(e) if should_retry(&e, &mut deadline, self.options.timeout) => {}
                _ if attempts < BEGIN_ATTEMPTS && begun.is_ok() => attempts += 1,
                _ => return begun.and(Err(quorumlite_pages::Error::NotOpen.into())),
            }
        }
    }

    /// Returns false if the files have changed meanwhile.
    fn try_begin(&mut self, consistency: Consistency, writes: bool) -> Result<bool> {
        let is_current =
            |(memory, epoch, _): &(Arc<SharedMemory>, u64, _)| memory.epoch() == *epoch;
        if !self.opened.as_ref().is_some_and(is_current) {
            self.open(false)?;
        }
        self.refresh(consistency)?;
        // Nothing announces a new database.
        if !self.snapshot.has_files() {
            self.open(false)?;
        }
        let grant = if writes { self.request_lock(true, None)? } else { None };
        if grant.is_some() && self.has_moved() {
            return Ok(false);
        }
        match self.snapshot.begin(self.id, std::mem::take(&mut self.is_lazy)) {
            Err(quorumlite_pages::Error::NotOpen) => return Ok(false),
            begun => begun?,
        }
        Ok(self.opened.as_ref().is_some_and(is_current)
            && grant.is_none_or(|grant| self.snapshot.overlay(grant)))
    }

    /// Waits until the files have what a read at `consistency` must include.
    fn refresh(&mut self, consistency: Consistency) -> Result<()> {
        let is_linearizable = consistency == Consistency::Linearizable;
        match &self.opened {
            _ if consistency == Consistency::None => {}
            Some((memory, ..)) if consistency == Consistency::Session => {
                let index = memory.session_index.load(SeqCst);
                if memory.applied() < index {
                    self.call(Call::Reach(index))?;
                }
            }
            Some((memory, ..)) if !is_linearizable && memory.is_fresh() => {
                memory.read_lease.count_read(true);
            }
            _ => _ = self.call(Call::Refresh(is_linearizable))?,
        }
        Ok(())
    }

    /// Asks the node for the database, and opens its files. This ends the snapshot and the write lock.
    fn open(&mut self, is_damaged: bool) -> Result<()> {
        self.opened = None;
        self.snapshot.set_files(None)?;
        let opened = self.attach(is_damaged)?;
        // A link may have been added, changed or removed.
        self.paths = self.mount.places.paths(&self.name);
        let file_id = FileId::at(self.path()).ok();
        if opened.id != 0 {
            self.snapshot.set_files(Some(self.mount.reader(&self.paths, &opened)?))?;
        }
        self.opened = Some((self.mount.memory(&opened)?, opened.epoch, file_id));
        Ok(())
    }

    fn attach(&mut self, is_damaged: bool) -> Result<proto::Opened> {
        self.lock = Lock::Free;
        self.client.connect(|| self.mount.connect())?;
        let database = self.name.clone();
        let open = Open { database, is_damaged, access: self.access.into() };
        let opened = self.call(Call::Open(open))?.opened.ok_or_else(not_replicated)?;
        if self.access == Access::Create {
            // A later deletion is not this connection's work.
            self.access = Access::Write;
        }
        if self.must_exist && opened.id == 0 {
            return Err(names::unknown(&self.name));
        } else if self.id != 0 && self.id != opened.id {
            return Err(replaced());
        }
        self.id = opened.id;
        Ok(opened)
    }

    /// Whether another program has deleted or replaced the database file.
    fn has_moved(&self) -> bool {
        let is_other = |(.., id): &(_, _, Option<FileId>)| *id != FileId::at(self.path()).ok();
        self.snapshot.has_files() && self.opened.as_ref().is_some_and(is_other)
    }

    /// In a forked child, forgets the descriptors, which belong to the parent.
    fn leave_parent(&mut self) {
        if self.process.0 != fork::count() {
            let before = std::mem::replace(&mut self.process, (fork::count(), std::process::id()));
            if before.1 != self.process.1 {
                (self.client, self.snapshot, self.opened) = Default::default();
                self.lock = Lock::Free;
            }
        }
    }

    pub(crate) fn end_read(&mut self) {
        self.phase = Phase::Reading;
        self.unlock();
        self.snapshot.end();
    }

    /// Fills `buffer` from `offset` of the snapshot, with zeros beyond its end.
    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let Shape { page_size, page_count } = self.shape();
        for (number, within, part) in split(offset, buffer.len(), page_size.max(1) as usize) {
            let part = &mut buffer[part];
            if number > page_count {
                part.fill(0);
            } else if part.len() == page_size as usize {
                self.read_page(number, part)?;
            } else if number == 1 && within + part.len() <= HEADER_BYTES {
                part.copy_from_slice(&self.header()?[within..][..part.len()]);
            } else {
                let mut page = vec![0; page_size as usize];
                self.read_page(number, &mut page)?;
                part.copy_from_slice(&page[within..][..part.len()]);
            }
        }
        Ok(())
    }

    /// The header of the snapshot, or zeros if the database does not exist.
    pub(crate) fn header(&mut self) -> Result<[u8; HEADER_BYTES]> {
        self.cache.add(1);
        let version = self.snapshot.state.version;
        if let Some((_, header)) = self.header.filter(|(known, _)| *known == version) {
            return Ok(header);
        }
        let mut page = vec![0; HEADER_BYTES.max(self.shape().page_size as usize)];
        if self.snapshot.state.exists() {
            self.read_page(1, &mut page)?;
        }
        Ok(self.header.insert((version, std::array::from_fn(|at| page[at]))).1)
    }

    fn read_page(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        self.cache.add(number);
        // The first page has nothing of a pending commit but the size and the free list.
        if !self.is_settled && number != 1 && self.snapshot.is_pending(number) {
            if self.is_writing() {
                self.has_read_pending = true;
            } else if !InjectedBug::ReadPendingPages.is_active() {
                self.await_pending()?;
            }
        }
        self.pin_again()?;
        match self.snapshot.read(number, page) {
            // The node fetches the page from another one. The transaction continues if nobody has
            // committed meanwhile.
            Err(quorumlite_pages::Error::DamagedPage(_)) => {
                self.open(true).and_then(|()| self.pin_again())?;
                Ok(self.snapshot.read(number, page)?)
            }
            read => Ok(read?),
        }
    }

    /// Takes the snapshot again after it was given up, which needs the version to be the last one.
    fn pin_again(&mut self) -> Result<()> {
        if self.snapshot.is_pinned() {
            return Ok(());
        } else if !self.snapshot.has_files() {
            self.open(false)?;
        }
        let state = self.snapshot.state;
        let begun = self.snapshot.begin(self.id, false);
        if self.snapshot.state.version != self.version {
            self.snapshot.end();
            self.snapshot.state = state;
            self.has_lost_snapshot = true;
            begun?;
            return Err(Error::new(
                ErrorCode::SnapshotLost,
                "the transaction has lost its snapshot: run it again",
            ));
        }
        Ok(())
    }

    /// Waits for the outcome of the pending commits, if the transaction has read any of their pages.
    pub(crate) fn settle(&mut self) -> Result<()> {
        if self.phase == Phase::Writing && self.has_read_pending {
            self.await_pending()?;
        }
        Ok(())
    }

    /// Fails unless `condition` holds at present.
    pub(crate) fn check(&mut self, condition: Condition) -> Result<()> {
        self.call(Call::Check(condition)).map(drop)
    }

    pub(crate) fn set_conditions(&mut self, conditions: Vec<Condition>) {
        self.attachment.conditions = conditions;
    }

    /// Whether the transaction has yet to send its commit, even if it has changed no page.
    pub(crate) fn must_commit(&self) -> bool {
        let is_unchecked = InjectedBug::SkipEmptyCommitCheck.is_active()
            || InjectedBug::KeepPendingPagesInCache.is_active() && self.snapshot.has_pending();
        let is_read = self.attachment.counts_as_read || is_unchecked;
        let needs_node = self.attachment.is_logged() || !is_read;
        self.phase == Phase::Writing && !self.is_speculative && needs_node
    }

    /// Has the node confirm the version that the transaction saw, and log the attachment if necessary.
    pub(crate) fn commit_without_pages(&mut self) -> Result<()> {
        if !self.attachment.is_logged() {
            self.attachment.receipts.clear();
        }
        self.send_commit(self.empty_change())
    }

    /// Confirms the version of a write transaction that has just begun, so that it need not commit unless
    /// it changes something. A failure ends the transaction.
    pub(crate) fn confirm_in_advance(&mut self) -> Result<Result<(), Refusal>> {
        if self.is_speculative {
            return Ok(Ok(()));
        }
        let commit = proto::Commit { keeps_lock: true, continues: true, ..self.confirmation() };
        if let Err(error) = self.call(Call::Commit(commit)) {
            _ = self.end_write();
            let may_retry = is_node_gone(&error) || error.code() == ErrorCode::CommitConflict;
            return if may_retry { Ok(Err(Refusal::Stale)) } else { Err(error) };
        }
        self.is_settled = true;
        self.attachment.counts_as_read = true;
        Ok(Ok(()))
    }

    fn confirmation(&self) -> proto::Commit {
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

    /// Waits until the pending commits in the snapshot have succeeded, if it has any.
    fn await_pending(&mut self) -> Result<()> {
        if self.is_settled || !self.snapshot.has_pending() {
            return Ok(());
        }
        let may_resume = self.lock != Lock::Free && !self.client.is_in_process();
        let mut outcome = self.call(Call::AwaitPending(Empty {}));
        if may_resume && outcome.as_ref().is_err_and(is_node_gone) {
            // This commits nothing, so its failure must not end the instance that has the fence.
            let commit = Some(proto::Commit { fence: None, ..self.confirmation() });
            let request = Resume { commit, grant: Some(self.grant.clone()), sent_after: None };
            outcome = resume(&self.mount, request, 0, self.options.timeout);
        }
        // This transaction has written nothing, whatever becomes of the other.
        outcome.map_err(|cause| {
            let message = format!(
                "the transaction ran after another one whose commit has not succeeded, so its results \
                 and errors may be wrong: run it again. That commit failed with: {}",
                cause.message()
            );
            Error::new(ErrorCode::CommitConflict, message)
        })?;
        self.is_settled = true;
        self.has_read_pending = false;
        Ok(())
    }

    /// Takes the write lock, and moves to the last version if that changes no page in SQLite's cache.
    /// `busy` is SQLite's busy handler: it returns how long to wait, or `None` to give up.
    pub(crate) fn begin_write(
        &mut self,
        mut busy: impl FnMut() -> Option<Duration>,
    ) -> Result<Result<(), Refusal>> {
        let is_confirmed = match (self.lock, &self.opened) {
            (Lock::Early(number), Some((memory, ..))) => memory.take_early_lock(number),
            _ => false,
        };
        if !is_confirmed && !self.is_speculative {
            if self.lock == Lock::Free {
                self.pause_with_snapshot();
            }
            let mut wait = None;
            let grant = loop {
                if let Some(grant) = self.lock_again(wait)? {
                    break grant;
                }
                wait = busy();
                if wait.is_none() {
                    return Ok(Err(Refusal::Busy));
                }
            };
            let moved = self.move_to(grant);
            if !matches!(moved, Ok(true)) {
                self.unlock();
                return moved.map(|_| Err(Refusal::Stale));
            }
        }
        if self.is_excluded().inspect_err(|_| self.unlock())? {
            self.unlock();
            return Ok(Err(Refusal::Busy));
        }
        self.lock = if self.is_speculative { Lock::Free } else { Lock::Held };
        self.phase = Phase::Writing;
        self.attachment.counts_as_read = false;
        Ok(Ok(()))
    }

    fn move_to(&mut self, grant: Grant) -> Result<bool> {
        if self.has_moved() {
            self.opened = None;
            return Ok(false);
        } else if self.pin_again().is_err()
            || !self.snapshot.advance(grant, self.version, |number| self.cache.has(number))?
        {
            return Ok(false);
        }
        if self.version != self.snapshot.state.version {
            // The cache is valid, but `PRAGMA data_version` must change, which it does when that is dropped.
            self.version = self.snapshot.state.version;
            self.cache.version = None;
        }
        self.is_settled = false;
        Ok(true)
    }

    /// Requests the write lock within a transaction, also from a node that has restarted since.
    fn lock_again(&mut self, wait: Option<Duration>) -> Result<Option<Grant>> {
        let mut deadline = None;
        loop {
            let attached =
                if self.client.is_connected() { Ok(()) } else { self.attach(false).map(drop) };
            match attached.and_then(|()| self.request_lock(false, wait)) {
                Err(e) if should_retry(&e, &mut deadline, self.options.timeout) => {}
                result => return result,
            }
        }
    }

    /// The first request has no `wait`, and may wait for other nodes until the timeout.
    fn request_lock(&mut self, is_early: bool, wait: Option<Duration>) -> Result<Option<Grant>> {
        let lock = proto::Lock { is_early, wait_us: wait.unwrap_or_default().as_micros() as u64 };
        let timeout = if wait.is_none() { self.options.timeout } else { Duration::ZERO };
        self.lock = Lock::Free;
        let grant = self.client.call(Call::Lock(lock), timeout)?.grant;
        self.lock = grant.as_ref().map_or(Lock::Free, |grant| Lock::Early(grant.early));
        self.grant = grant.clone().unwrap_or_default();
        Ok(grant)
    }

    fn unlock(&mut self) {
        self.grant = Grant::default();
        if std::mem::replace(&mut self.lock, Lock::Free) != Lock::Free {
            self.client.notify(Call::Unlock(Empty {}));
        }
    }

    /// Commits the pages `numbers`, which must increase, and waits until that is acknowledged. `read`
    /// provides them. Unless the transaction `keeps_reading`, it gives up its snapshot meanwhile, because
    /// the WAL could never be rewound if waiting writers held theirs.
    pub(crate) fn commit(
        &mut self,
        shape: Shape,
        numbers: impl IntoIterator<Item = u32>,
        mut read: impl FnMut(u32, &mut [u8]) -> Result<()>,
        keeps_reading: bool,
    ) -> Result<()> {
        if self.is_speculative {
            self.invalidate_cache();
            return Ok(());
        }
        let base = self.snapshot.state;
        let replaces = shape.page_size != base.page_size;
        let numbers = Vec::from_iter(numbers);
        let is_owner = self.client.is_in_process();
        let mut encoded = self.encode(shape, &numbers, &mut read);
        while !is_owner && self.is_writing() && encoded.as_ref().is_err_and(is_node_gone) {
            self.reclaim_lock()?;
            encoded = self.encode(shape, &numbers, &mut read);
        }
        let change = encoded.inspect_err(|error| {
            if error.code() == ErrorCode::CorruptionPages {
                _ = self.open(true);
            }
        })?;
        let state = change.result();
        if state.checksum == base.checksum && change.chunks == 0 {
            // Any of its pages may be like the pending one that it overwrites.
            self.has_read_pending |= self.is_writing() && self.snapshot.has_pending();
            return if self.must_commit() { self.commit_without_pages() } else { Ok(()) };
        } else if !self.is_writing() {
            return Err(exclusive_mode());
        }
        if !keeps_reading || replaces {
            self.snapshot.end();
        }
        self.send_commit(change)?;
        self.cache.version = self.cache.version.map(|_| state.version);
        self.id = state.id;
        self.version = state.version;
        if !self.snapshot.is_pinned() {
            self.snapshot.state = state;
        }
        if replaces {
            self.snapshot.set_files(None)?;
            self.opened = None;
        }
        // Otherwise the files may have later commits by the time that the transaction reads again.
        if replaces && keeps_reading {
            _ = self.pin_again();
        }
        Ok(())
    }

    /// Returns the last part of a commit, once any chunks before it are in the log. The node's next owner
    /// then needs only that part.
    fn encode(
        &mut self,
        shape: Shape,
        numbers: &[u32],
        mut read: impl FnMut(u32, &mut [u8]) -> Result<()>,
    ) -> Result<Change> {
        let base = self.snapshot.state;
        let timeout = self.options.timeout;
        let replaces = shape.page_size != base.page_size;
        let has_header = numbers.first() == Some(&1) && !replaces;
        let old_header = if has_header { self.header()? } else { [0; HEADER_BYTES] };
        let read = |number, page: &mut [u8]| {
            self.cache.add(number);
            read(number, page)?;
            if number == 1 {
                // The real file stays in WAL mode, and each connection has its own change counter.
                let shows_wal = page[18] == 2;
                page[18..20].fill(2);
                page[24..28].copy_from_slice(&old_header[24..28]);
                page[92..96].copy_from_slice(&old_header[92..96]);
                set_shows_wal(page, shows_wal);
            }
            Ok(())
        };
        let send = |chunk| {
            let commit = new_commit(chunk, self.options, Attachment::default());
            self.client.call(Call::Commit(commit), timeout).map(drop)
        };
        let old = (!replaces).then_some(&mut self.snapshot as &mut dyn Pages);
        let encoder = ChangeEncoder { database: &self.name, base, shape };
        let change = encoder.encode(old, numbers.iter().copied(), read, send)?;
        if change.chunks > 0 {
            self.call(Call::AwaitChunks(Empty {}))?;
        }
        Ok(change)
    }

    /// Gets the transaction's write lock back from the node's next owner.
    fn reclaim_lock(&mut self) -> Result<()> {
        let commit = Some(proto::Commit { continues: true, ..self.confirmation() });
        let request = Resume { commit, grant: Some(self.grant.clone()), sent_after: None };
        let mut deadline = None;
        loop {
            self.client = Client::default();
            match self.attach(false).and_then(|_| self.call(Call::Resume(request.clone()))) {
                Err(error) if should_retry(&error, &mut deadline, self.options.timeout) => {}
                result => return result.map(|_| self.lock = Lock::Held),
            }
        }
    }

    /// Waits until `change` and the attachment are acknowledged, and with them the pending commits.
    fn send_commit(&mut self, change: Change) -> Result<()> {
        self.phase = Phase::Ending;
        self.lock = Lock::Free;
        let commit = new_commit(change, self.options, std::mem::take(&mut self.attachment));
        let reply = self.deliver(commit).inspect_err(|_| self.invalidate_cache())?;
        self.committed = reply.index;
        self.is_settled = true;
        self.has_read_pending = false;
        Ok(())
    }

    /// Sends `commit` to the node's owner, or to the next one if that process ends.
    fn deliver(&mut self, commit: proto::Commit) -> Result<proto::Reply> {
        let applied = self.opened.as_ref().map_or(0, |(memory, ..)| memory.applied());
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

    /// Releases the write lock.
    ///
    /// # Errors
    /// The transaction has read pending pages and not committed, and their commit has failed.
    pub(crate) fn end_write(&mut self) -> Result<()> {
        self.unlock();
        let settled = self.settle();
        self.phase = Phase::Reading;
        settled
    }

    /// Makes SQLite drop its page cache when the next transaction begins.
    pub(crate) fn invalidate_cache(&mut self) {
        self.cache.version = None;
    }

    /// Copies the real WAL into the real database file, and empties it if `truncates`. Returns whether
    /// that is complete.
    pub(crate) fn checkpoint(&mut self, truncates: bool) -> Result<bool> {
        // Unlike a read, which can do without the node, this must connect again.
        self.opened.take_if(|_| !self.client.is_connected());
        self.peek(0, &mut [])?;
        match self.call(Call::Checkpoint(truncates)) {
            Err(error) if error.code() == ErrorCode::SQLITE_BUSY => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// With a rollback journal, a backup command may take the write lock and copy the file, as Trac's `hotcopy`
    /// does. Such a command is a new process, so the first lock of each process completes the real file.
    pub(crate) fn checkpoint_at_first_lock(&mut self) {
        if self.mount.is_first_lock(&self.name) {
            _ = self.call(Call::Checkpoint(false));
        }
    }

    pub(crate) fn call(&mut self, call: Call) -> Result<proto::Reply> {
        self.client.call(call, self.options.timeout)
    }
}

impl Drop for Connection {
    /// As in SQLite, the database file is complete once its last connection has closed.
    fn drop(&mut self) {
        self.leave_parent();
        self.snapshot = Snapshot::default();
        _ = self.call(Call::Close(Empty {}));
        self.mount.close();
    }
}

impl Cache {
    fn add(&mut self, number: u32) {
        self.pages[number as usize / 64 % CACHE_WORDS] |= 1 << (number % 64);
    }

    fn has(&self, number: u32) -> bool {
        self.pages[number as usize / 64 % CACHE_WORDS] >> (number % 64) & 1 == 1
    }
}

fn new_commit(change: Change, options: Options, attachment: Attachment) -> proto::Commit {
    let needs_id = change.state.is_none() && attachment.is_logged();
    proto::Commit {
        keeps_lock: change.is_chunk || !options.early_unlock,
        change: Some(change),
        conditions: attachment.conditions,
        receipts: attachment.receipts,
        fence: options.fence,
        id: if needs_id { env::random::u64().unwrap_or(0) } else { 0 },
        is_linearizable: options.consistency == Consistency::Linearizable,
        continues: false,
    }
}

fn not_replicated() -> Error {
    let message = "the file is not replicated, and has an unfinished transaction or has changed since it \
                   was opened: open a new connection, for writing if this happens again";
    Error::new(ErrorCode::DatabaseReplaced, message)
}

fn replaced() -> Error {
    let message = "the database was deleted, renamed or replaced after this connection had opened it: \
                   open a new connection";
    Error::new(ErrorCode::DatabaseReplaced, message)
}
