//! Asks the node for the database, and keeps its real files open between transactions.

use std::sync::Arc;

use quorumlite_base::budget;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::process::Process;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Access, Empty, Open, Opened};
use quorumlite_pages::store::MIN_REWIND_BYTES;
use quorumlite_pages::{DATABASE_DESCRIPTORS, Reader, SharedMemory, file_stamp, names};

use super::idle::IdleState;
use super::overlay::Overlays;
use super::{Connection, Lock};
use crate::client::Client;
use crate::mount::Options;
use crate::snapshot::Snapshot;

/// The most that opening a database takes: its shared reader, the connection's own descriptor,
/// and either the writer or a socket.
const OPENING_DESCRIPTORS: usize = 2 * DATABASE_DESCRIPTORS + 1;

/// What was true when the files were opened.
pub(super) struct OpenFiles {
    /// The shared memory of the node that has answered the request to open them.
    pub(super) memory: Arc<SharedMemory>,
    pub(super) epoch: u64,
    database: Option<FileId>,
}

impl Connection {
    /// Whether the files are open, and the node has not replaced any or let it fall behind since.
    pub(super) fn has_current_files(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.memory.epoch() == files.epoch)
    }

    /// Whether another program has deleted or replaced the database file.
    pub(super) fn has_moved(&self) -> bool {
        let Some(files) = &self.files else { return false };
        self.snapshot.has_files() && files.database != FileId::at(self.path()).ok()
    }

    /// Asks the node for the database, and opens its files. This ends the snapshot and the write
    /// lock.
    pub(super) fn open(&mut self) -> Result<()> {
        self.open_files(false)
    }

    /// As [`Connection::open`], but first has the node verify the file and repair it.
    pub(super) fn open_after_damage(&mut self) -> Result<()> {
        self.open_files(true)
    }

    fn open_files(&mut self, is_damaged: bool) -> Result<()> {
        self.files = None;
        self.snapshot.close_files();
        self.has_unreported_damage |= is_damaged;
        self.client.check_may_block()?;
        let is_damaged = std::mem::take(&mut self.has_unreported_damage);
        let reserve = || budget::reserve(OPENING_DESCRIPTORS, self.options.timeout);
        let _reservation = self.is_private.then(reserve).transpose()?;
        let spare = if is_damaged { None } else { self.take_spare() };
        let stamp = spare.as_ref().and_then(|_| file_stamp(self.path())).unwrap_or_default();
        let attached = self.attach(Open { is_damaged, stamp, ..Open::default() });
        let opened = attached.and_then(|opened| self.open_readers(&opened, spare));
        if self.is_private {
            // The node has kept the writer open for this.
            self.client.notify(Call::Unlock(Empty {}));
        }
        opened
    }

    /// `spare` has files that are open already, and the epoch in which they were opened.
    fn open_readers(&mut self, opened: &Opened, spare: Option<(Reader, u64)>) -> Result<()> {
        let mut lent = self.client.take_lent().into_iter();
        let (lent_memory, lent_checksums) = (lent.next(), lent.next());
        // A link may have been added, changed or removed.
        self.paths = self.mount.places.paths(&self.name);
        let database = FileId::at(self.path()).ok();
        let spare = spare.filter(|(_, epoch)| *epoch == opened.epoch && opened.id != 0);
        if let Some((reader, _)) = spare {
            self.snapshot.use_reader(reader);
        } else if opened.id != 0 {
            let reader = self.mount.reader(&self.paths, opened, lent_checksums.as_ref())?;
            self.snapshot.open_files(reader)?;
        }
        let memory = self.mount.memory(opened, lent_memory.as_ref())?;
        self.files = Some(OpenFiles { memory, epoch: opened.epoch, database });
        Ok(())
    }

    /// Connects to the node unless it is connected, and chooses the database. The files stay open.
    pub(super) fn reattach(&mut self) -> Result<()> {
        self.client.check_may_block()?;
        self.attach(Open::default())?;
        self.client.take_lent();
        Ok(())
    }

    /// Adds the database and the access to `open`.
    fn attach(&mut self, open: Open) -> Result<Opened> {
        // The request releases it.
        self.lock = Lock::Free;
        self.offer = None;
        // The process may have dropped its privileges since it has connected.
        let is_own_socket = self.client.is_connected() && !self.client.is_in_process();
        if is_own_socket && !self.client.is_guest() && self.mount.is_guest() {
            self.client.link = None;
        }
        self.client.connect(|| self.mount.connect())?;
        self.idle.has_left_node = false;
        let open = Open { database: self.name.clone(), access: self.access.into(), ..open };
        let opened = self.call(Call::Open(open))?.opened.ok_or_else(not_replicated)?;
        if self.access == Access::Create {
            // A later deletion is not this connection's work.
            self.access = Access::Write;
        }
        if self.must_exist && opened.id == 0 {
            return Err(names::unknown(&self.name));
        }
        if self.id != 0 && self.id != opened.id {
            return Err(replaced());
        }
        self.id = opened.id;
        Ok(opened)
    }

    /// In a forked child, forgets the descriptors, which belong to the parent.
    pub(super) fn leave_parent(&mut self) {
        if !self.process.is_current() {
            self.process = Process::current();
            self.client = Client::default();
            self.snapshot = Snapshot::default();
            self.overlays = Overlays::default();
            self.files = None;
            self.idle = IdleState::default();
            self.lock = Lock::Free;
        }
    }

    /// Copies the real WAL into the real database file, and empties it if `truncates`. Returns
    /// whether that is complete.
    pub(crate) fn checkpoint(&mut self, truncates: bool) -> Result<bool> {
        self.become_active();
        // Unlike a read, which can do without the node, this must connect again.
        if !self.client.is_connected() {
            self.files = None;
        }
        self.peek(0, &mut [])?;
        let checkpointed = self.call(Call::Checkpoint(truncates));
        self.become_idle();
        match checkpointed {
            Ok(_) => Ok(true),
            Err(error) if error.code() == ErrorCode::SQLITE_BUSY => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Takes the `options` of one of our own drivers. Its application has named a node and no file,
    /// so it expects nothing of `main.db`.
    pub(crate) fn set_driver_options(&mut self, options: Options) {
        self.options = options;
        self.may_be_copied &= self.mount.places.has_place(&self.name);
    }

    /// Ends the transaction, and has the node give the database file the commits that have come
    /// meanwhile. Those are its own, or ones that its snapshot has kept out of that file.
    pub(crate) fn end_read_and_write_through(&mut self) {
        let is_done = std::mem::take(&mut self.is_written_through) && !self.snapshot.is_pinned();
        let is_outdated = !is_done && self.snapshot.is_outdated();
        self.end_read();
        if is_outdated {
            self.write_through();
        }
    }

    /// The same for a transaction that goes on reading, if it has just committed.
    pub(crate) fn write_through_own_commit(&mut self) {
        let has_committed = self.version != self.snapshot.state.version;
        if has_committed && self.snapshot.renew(self.version).unwrap_or(false) {
            self.write_through();
            // Its next write cannot tell from the renewed snapshot that it holds the WAL itself.
            self.rewind_with_snapshot(MIN_REWIND_BYTES);
        }
    }

    /// After a failure, the commits are still in the WAL and in the log.
    fn write_through(&mut self) {
        _ = self.call(Call::WriteThrough(Empty {}));
    }

    /// With a rollback journal, a backup command may take the write lock and copy the file, as
    /// Trac's `hotcopy` does. Such a command is a new process, so the first lock of each process
    /// completes the real file, which may lack the commits of other machines.
    pub(crate) fn checkpoint_at_first_lock(&mut self) {
        if !self.client.is_in_process() && self.mount.is_first_lock(&self.name) {
            _ = self.call(Call::Checkpoint(false));
        }
    }
}

fn not_replicated() -> Error {
    let message = "the file is not replicated, and has an unfinished transaction or has changed \
                   since it was opened: open a new connection, for writing if this happens again";
    Error::new(ErrorCode::DatabaseReplaced, message)
}

fn replaced() -> Error {
    let message = "the database was deleted, renamed or replaced after this connection had opened \
                   it: open a new connection";
    Error::new(ErrorCode::DatabaseReplaced, message)
}
