//! [`Connection`]: the transactions of one SQLite connection on one database, in any journal mode.
//!
//! A transaction takes a snapshot (`reading.rs`) of the files that the node has named (`files.rs`).
//! To write, it takes the write lock (`write_lock.rs`), which may come with the pending commits of
//! earlier holders (`pending.rs`), and then sends its pages to the node (`commit.rs`). Between
//! transactions, its descriptors may be closed (`idle.rs`), and in the end the next connection may
//! get them (`spare.rs`). On a device, a snapshot also shows the outbox (`overlay.rs`). A commit
//! leaves its pages (`last_commit.rs`) and perhaps the lock (`offer.rs`) to the next transaction.
//!
//! Invariants:
//! - SQLite's page cache is dropped unless it holds the version that a transaction reads.
//! - SQLite gets no page of a commit that may still fail, except for the leader's single writes.
//!   Their transaction does not end before the outcome of that commit is known.
//! - A commit names the version on which it ran, so safety does not depend on the lock.
//! - A write transaction that changes no page commits too, because it may have found its work done
//!   in a version that is outdated or pending.

mod commit;
mod files;
mod idle;
mod last_commit;
mod locking_mode;
mod offer;
mod overlay;
mod page_cache;
mod pending;
mod reading;
mod replace;
mod spare;
mod wal_limit;
mod write_lock;
mod writer;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use quorumlite_base::error::Result;
use quorumlite_base::host::process::Process;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Access, Empty, Grant, Reply};
use quorumlite_pages::{Overlay, Paths, Reader, Shape};

use self::commit::Attachment;
use self::files::OpenFiles;
use self::idle::IdleState;
use self::last_commit::LastCommit;
use self::locking_mode::LockingMode;
use self::offer::Offer;
use self::overlay::Overlays;
use self::page_cache::PageCache;
use self::reading::KnownHeader;
use self::writer::Writer;
use crate::client::Client;
use crate::interrupt::Interruption;
use crate::mount::{Mount, Options};
use crate::snapshot::Snapshot;

pub(crate) struct Connection {
    mount: Arc<Mount>,
    name: String,
    paths: Paths,
    /// See [`Mount::keep_link`].
    _link: Option<Arc<()>>,
    /// See [`quorumlite_pages::Places::is_private`].
    is_private: bool,
    /// It has read a damaged page when it was not allowed to wait, and must tell the node.
    has_unreported_damage: bool,

    // What the application or the native API has chosen.
    pub(crate) options: Options,
    pub(crate) access: Access,
    /// Transactions write without the lock, and their commits are discarded.
    pub(crate) is_speculative: bool,
    /// See [`crate::Native::set_only_reads_attached`].
    pub(crate) only_reads_attached: bool,
    /// On a device, transactions that do not take the write lock read the outbox's pending writes.
    pub(crate) shows_pending_writes: bool,
    /// The connection fails unless its database exists, so it cannot bring a dropped one back.
    pub(crate) must_exist: bool,
    /// See [`crate::Native::set_runs_single_writes`].
    pub(crate) runs_single_writes: bool,
    /// The application treats the database as a file of its own.
    pub(crate) may_be_copied: bool,
    pub(crate) interruption: Option<Interruption>,
    writer: Writer,

    // What outlasts a transaction.
    pub(crate) client: Client,
    /// The one that has opened the descriptors.
    process: Process,
    files: Option<OpenFiles>,
    idle: IdleState,
    /// See `State::id`. Once it is set, this connection cannot use another database of the same
    /// name, because SQLite would not notice that the schema differs.
    id: u64,
    /// The log index of the last commit.
    committed: u64,
    last_commit: LastCommit,
    offer: Option<Offer>,
    cache: PageCache,
    overlays: Overlays,
    /// With a rollback journal, every transaction reads the header.
    header: Option<KnownHeader>,
    /// The size of the real WAL in bytes after the last attempt to have it rewound.
    tried_wal_bytes: u64,

    // The transaction.
    pub(crate) pinning: Pinning,
    snapshot: Snapshot,
    /// The version that SQLite sees: that of the snapshot, or of its own later commit.
    version: u64,
    phase: Phase,
    lock: Lock,
    /// What came with the write lock. The node's next owner needs it to finish the commit.
    grant: Grant,
    pub(crate) attachment: Attachment,
    /// The node has written its commit through to the database file.
    is_written_through: bool,

    /// Last, so that its lock is released after everything else.
    locking_mode: LockingMode,
}

/// How far the write transaction has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// No write transaction is open.
    Reading,
    Writing,
    /// The write transaction has tried to commit, and SQLite has yet to end it.
    Ending,
}

/// The write lock, as far as this connection knows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lock {
    Free,
    /// The node may revoke it until it is confirmed with this number.
    Early(u64),
    Held,
}

/// When a transaction locks its snapshot. See [`crate::Native::begin_lazily`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pinning {
    /// When it begins.
    Eager,
    /// The next transaction does so only after it has read many pages that SQLite has not cached.
    Lazy,
    /// A commit came before the lock, so that the snapshot is lost. Later ones are eager.
    TooLate,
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
        let is_private = mount.places.is_private(&name);
        Connection {
            _link: mount.keep_link(&paths.database),
            paths,
            is_private,
            options: mount.options(),
            access: Access::Write,
            is_speculative: false,
            only_reads_attached: false,
            shows_pending_writes: true,
            has_unreported_damage: false,
            must_exist: is_private && name != quorumlite_pages::FILES_DATABASE,
            runs_single_writes: false,
            may_be_copied: false,
            interruption: None,
            writer: Writer::Unknown,
            mount,
            name,
            client: Client::default(),
            process: Process::current(),
            files: None,
            idle: IdleState::default(),
            id: 0,
            committed: 0,
            last_commit: LastCommit::default(),
            offer: None,
            cache: PageCache::new(),
            overlays: Overlays::default(),
            header: None,
            tried_wal_bytes: 0,
            pinning: Pinning::Eager,
            snapshot: Snapshot::default(),
            version: 0,
            phase: Phase::Reading,
            lock: Lock::Free,
            grant: Grant::default(),
            attachment: Attachment::default(),
            is_written_through: false,
            locking_mode: LockingMode::default(),
        }
    }

    /// Makes this attached database follow the connection's `main` one, if they share a node.
    pub(crate) fn inherit(&mut self, main: &Connection) {
        if Arc::ptr_eq(&self.mount, &main.mount) {
            self.options = main.options;
            self.is_speculative = main.only_reads_attached;
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.paths.database
    }

    /// The shape of the last snapshot. It has zeros if the database does not exist.
    pub(crate) fn shape(&self) -> Shape {
        self.overlays.current().map_or(self.snapshot.state.shape(), Overlay::shape)
    }

    pub(crate) fn exists(&self) -> bool {
        self.snapshot.state.exists() || self.overlays.current().is_some()
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.phase != Phase::Reading
    }

    /// The log index of the last commit that it has made or read.
    pub(crate) fn index(&self) -> u64 {
        self.committed.max(self.snapshot.state.index)
    }

    /// Makes SQLite drop its page cache when the next transaction begins.
    pub(crate) fn invalidate_cache(&mut self) {
        self.cache.invalidate();
    }

    pub(crate) fn call(&mut self, call: Call) -> Result<Reply> {
        self.return_to_node()?;
        self.client.call_unless(call, self.options.timeout, self.interruption.as_ref())
    }
}

impl Drop for Connection {
    /// As in SQLite, the database file is complete once its last connection has closed.
    fn drop(&mut self) {
        self.become_active();
        // Its snapshot would keep the node from emptying the WAL.
        let reader = std::mem::take(&mut self.snapshot).into_reader();
        let leaves_spare = self.may_leave_spare();
        let reader = reader.filter(|_| leaves_spare).and_then(Reader::suspend);
        let closed = self.client.call(Call::Close(Empty {}), self.options.timeout);
        if leaves_spare && closed.is_ok() {
            self.leave_spare(reader);
        }
        self.mount.close();
    }
}
