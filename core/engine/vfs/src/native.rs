//! What the native API needs from a connection of the bundled SQLite, beyond what a driver can say.

use std::ffi::CStr;
use std::path::Path;

use bytes::Bytes;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Empty, State};
use quorumlite_pages::{Overlay, Shape};
use rusqlite::ffi::{self, sqlite3};

use crate::connection::{Connection, Pinning};
use crate::interrupt::Interruption;
use crate::methods::{Handle, file_of};
use crate::mount::Options;

/// The main database of a connection. It must not be used while SQLite runs on that connection.
pub struct Native(*mut Connection);

// SAFETY: it moves between threads together with its connection.
unsafe impl Send for Native {}

impl Native {
    /// Adds our functions to `db`. Returns `None` if its main database is not replicated.
    ///
    /// # Safety
    /// `db` must be an open connection of the bundled SQLite that outlives the result.
    pub unsafe fn new(db: *mut sqlite3, options: Options) -> Option<Native> {
        // SAFETY: see above.
        unsafe {
            let api = crate::vfs::api_of(ffi::sqlite3_vfs_find)?;
            (crate::vfs::extend(api, db) == ffi::SQLITE_OK).then_some(())?;
            let connection = Handle::main_of(api.file_control, db)?;
            connection.options = options;
            Some(Native(connection))
        }
    }

    fn connection(&mut self) -> &mut Connection {
        // SAFETY: the file is boxed, lives as long as the connection, and is not in a call.
        unsafe { &mut *self.0 }
    }

    /// The options of later transactions.
    pub fn options(&mut self) -> &mut Options {
        &mut self.connection().options
    }

    /// Replaces `sqlite3_interrupt` as the reason to stop waiting for the node.
    pub fn set_interruption(&mut self, interruption: Interruption) {
        self.connection().interruption = Some(interruption);
    }

    /// Sets the result of `quorumlite_writer()`, which is otherwise the name of the node's token.
    pub fn set_writer(&mut self, name: Option<&str>) {
        self.connection().set_writer(name);
    }

    /// Whether transactions write without the lock. Their commits then only appear to succeed.
    pub fn set_speculative(&mut self, is_speculative: bool) {
        self.connection().is_speculative = is_speculative;
    }

    /// Says that the caller refuses writes to the node's databases that it attaches from now on.
    /// They then never take the write lock, with which they would not show pending writes.
    pub fn set_only_reads_attached(&mut self, only_reads: bool) {
        self.connection().only_reads_attached = only_reads;
    }

    /// Whether later transactions on a device read the pending writes of its outbox.
    pub fn set_shows_pending_writes(&mut self, shows_pending_writes: bool) {
        self.connection().shows_pending_writes = shows_pending_writes;
    }

    /// Whether the transaction of `db` reads pending writes, in any of its databases. A running
    /// statement can ask that.
    ///
    /// # Safety
    /// `db` must be an open connection of the bundled SQLite, which is not in a call.
    pub unsafe fn reads_pending_writes(db: *mut sqlite3) -> bool {
        // SAFETY: see above.
        unsafe {
            let main = Handle::main_of(ffi::sqlite3_file_control, db);
            main.into_iter().chain(attached(db)).any(|connection| connection.has_overlay())
        }
    }

    /// Takes a snapshot, and returns its state. Until [`Native::end_draft`], all transactions read
    /// that snapshot with the result of `overlay` on top, and commit to the latter.
    pub fn begin_draft(&mut self, overlay: impl FnOnce(State) -> Overlay) -> Result<State> {
        self.connection().begin_draft(overlay)
    }

    /// Releases the snapshot, and returns the overlay. No transaction may be open.
    pub fn end_draft(&mut self) -> Option<Overlay> {
        self.connection().end_draft()
    }

    /// Says that the connection runs the single writes of all machines. Neither a reader on this
    /// one nor a connection in exclusive locking mode delays it then. It also sees pending commits,
    /// so its results must be held back until its own commit.
    pub fn set_runs_single_writes(&mut self) {
        self.connection().runs_single_writes = true;
    }

    /// Whether the connection fails unless its database exists. Otherwise its first commit creates
    /// that.
    pub fn set_must_exist(&mut self, must_exist: bool) {
        self.connection().must_exist = must_exist;
    }

    /// Whether the database exists in the transaction's snapshot.
    pub fn exists(&mut self) -> bool {
        self.connection().exists()
    }

    /// Whether the database was dropped and created again, so that this idle connection is useless.
    /// It may ask the node.
    pub fn is_replaced(&mut self) -> bool {
        self.connection().is_replaced()
    }

    /// Whether the connection may wait for the node. If not, such a call fails instead.
    pub fn set_may_block(&mut self, may_block: bool) {
        self.connection().client.never_blocks = !may_block;
    }

    /// Forbids the replicated databases that `db` has attached to wait for the node, as
    /// [`Native::set_may_block`] does for the main one.
    ///
    /// # Safety
    /// `db` must be an open connection of the bundled SQLite, which is not in a call.
    pub unsafe fn stop_blocking_in_attached(db: *mut sqlite3) {
        // SAFETY: see above.
        for connection in unsafe { attached(db) } {
            connection.client.never_blocks = true;
        }
    }

    /// Makes the next transaction delay the lock on its snapshot until it has read many pages that
    /// SQLite has not cached, which saves most reads two system calls. [`Native::end_lazily`] must
    /// follow.
    pub fn begin_lazily(&mut self) {
        self.connection().pinning = Pinning::Lazy;
    }

    /// Returns false if it needed a page after a commit, and had no lock yet. The result of the
    /// statement is then invalid even if it has succeeded: `PRAGMA integrity_check`, for example,
    /// reports pages that it could not read as damaged.
    pub fn end_lazily(&mut self) -> bool {
        let pinning = std::mem::replace(&mut self.connection().pinning, Pinning::Eager);
        pinning != Pinning::TooLate
    }

    /// Sets the receipts of the next commit. If they `are_required`, it goes to the log even
    /// without pages.
    pub fn attach(&mut self, receipts: Bytes, are_required: bool) {
        let attachment = &mut self.connection().attachment;
        attachment.receipts = receipts;
        attachment.is_required = are_required;
    }

    /// Commits the pages of the file at `path` instead of the open write transaction, which the
    /// caller must then roll back. The file must have `shape`, the page size of this database, no
    /// journal and no other user.
    ///
    /// # Errors
    /// Those of a commit; `BACKUP_FAILED` if the file cannot be read; the reason of `cancel`.
    pub fn replace_with(&mut self, path: &Path, shape: Shape, cancel: &Cancel) -> Result<()> {
        self.connection().replace_with(path, shape, cancel)
    }

    /// Lets the open write transaction end like a read if it has changed nothing.
    pub fn count_as_read(&mut self) {
        self.connection().attachment.counts_as_read = true;
    }

    /// The log index of the last commit that the connection has made or read.
    pub fn index(&mut self) -> u64 {
        self.connection().index()
    }

    /// Whether the transaction holds the write lock.
    pub fn has_lock(&mut self) -> bool {
        let connection = self.connection();
        connection.is_writing() && !connection.is_speculative
    }

    /// Whether the transaction holds the write lock, and no page of its snapshot must be awaited.
    pub fn needs_no_waiting(&mut self) -> bool {
        self.has_lock() && !self.connection().has_pending_commits()
    }

    /// Whether ending a read needs nothing from the node. If the application may copy the file, the
    /// reader must have it completed.
    pub fn ends_reads_alone(&mut self) -> bool {
        !self.connection().may_be_copied
    }

    /// Whether another writer waits for the lock that this connection holds.
    pub fn is_lock_wanted(&mut self) -> bool {
        let reply = self.connection().call(Call::IsLockWanted(Empty {}));
        reply.map_or(true, |reply| reply.is_lock_wanted)
    }
}

/// The replicated databases that `db` has attached.
///
/// # Safety
/// `db` must be an open connection of the bundled SQLite, which is not in a call while the result
/// is used.
unsafe fn attached<'a>(db: *mut sqlite3) -> impl Iterator<Item = &'a mut Connection> {
    // SAFETY: see above. The main and the temporary database come first.
    let names = (2..).map(move |position| unsafe { ffi::sqlite3_db_name(db, position) });
    // SAFETY: see above. A name is valid until the next DETACH.
    names.take_while(|name| !name.is_null()).filter_map(move |name| unsafe {
        let file = file_of(ffi::sqlite3_file_control, db, CStr::from_ptr(name))?;
        Some(&mut Handle::database(file)?.0.connection)
    })
}
