//! [`Database`]: what the store knows about one database, from the log and from its file.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Instant;

use quorumlite_base::budget::{Holder, Usage};
use quorumlite_base::env;
use quorumlite_base::host::folder::FileId;
use quorumlite_base::sync::Mutex;

use super::external_change::ExternalChange;
use super::history::History;
use crate::checksum_file::Stamp;
use crate::page::Position;
use crate::proto::State;
use crate::writer::{NewFile, Writer};

pub(super) struct Database {
    pub(super) name: String,
    /// It is locked only briefly, and may be locked while `file` is.
    pub(super) history: Mutex<History>,
    /// It stays locked while the disk is read or written.
    pub(super) file: Mutex<FileState>,
    /// The number of [`User`]s.
    users: AtomicUsize,
    /// How many of them need the writer to stay open.
    pins: AtomicUsize,
}

/// What is known about the file of a database.
#[derive(Default)]
pub(super) struct FileState {
    pub(super) writer: Option<Box<Writer>>,
    /// A loan has the writer.
    pub(super) is_lent: bool,
    /// The ID of the database, if connections may open it although it is lent.
    pub(super) readable: Option<u64>,
    /// A page does not match its checksum.
    pub(super) is_damaged: bool,
    /// The writer was dropped to make room, and must be opened again to be closed properly.
    pub(super) is_evicted: bool,
    /// When the file was last needed.
    pub(super) used: Option<Instant>,
    /// The size of the WAL in bytes when a checkpoint last could not rewind it.
    pub(super) stuck_at: u64,
    pub(super) pause: Option<Pause>,
    pub(super) seen: Option<Seen>,
    /// The volume on which it was seen. If that differs now, the file has not been deleted but is
    /// out of reach.
    pub(super) volume: Option<(FileId, u64)>,
    /// What another program has done to the file since then.
    pub(super) change: Option<ExternalChange>,
    /// The file from which the database could not be restored.
    pub(super) rejected: Option<Stamp>,
    pub(super) staged: Option<Staged>,
}

/// A new file with the first chunks of the commit that creates the database.
pub(super) struct Staged {
    /// That of the commit.
    pub(super) version: u64,
    /// How many chunks it has.
    pub(super) parts: u32,
    pub(super) file: NewFile,
}

/// The database file when it was last known to be right.
#[derive(Clone, Copy)]
pub(super) struct Seen {
    pub(super) stamp: Stamp,
    pub(super) version: u64,
}

/// The last pause of a database's writers, for a large WAL.
#[derive(Clone, Copy)]
pub(super) struct Pause {
    /// The salt of the WAL, which gets another one when it is rewound.
    pub(super) salt: [u8; 8],
    pub(super) end: Instant,
    /// The size of the WAL in bytes at which the next pause begins. It grows by a factor, so a
    /// reader that never ends causes ever fewer pauses.
    pub(super) next_bytes: u64,
}

/// Keeps a database from being closed as idle. It also has a [`Pin`] until it is
/// [unpinned](User::unpin), because no reader can be opened without the writer.
pub struct User {
    database: Arc<Database>,
    pin: Option<Pin>,
}

/// Keeps the budget from closing a database's writer.
pub struct Pin(Arc<Database>);

impl Database {
    pub(super) fn new(name: &str) -> Database {
        Database {
            name: name.to_owned(),
            history: Mutex::default(),
            file: Mutex::default(),
            users: AtomicUsize::new(0),
            pins: AtomicUsize::new(0),
        }
    }

    /// Its state according to the log.
    pub(super) fn state(&self) -> State {
        self.history.lock().state
    }

    pub(super) fn has_problem(&self) -> bool {
        self.history.lock().problem.is_some()
    }

    pub(super) fn has_users(&self) -> bool {
        self.users.load(SeqCst) > 0
    }

    /// Whether a connection has it open, or it has recent commits.
    pub(super) fn is_in_use(&self) -> bool {
        self.has_users() || !self.file.lock().is_sealed()
    }
}

impl Holder for Database {
    fn usage(&self) -> Usage {
        match self.file.try_lock() {
            Some(file) if file.writer.is_none() => Usage::Closed,
            Some(file) if self.pins.load(SeqCst) == 0 => {
                Usage::IdleSince(file.used.unwrap_or_else(env::now))
            }
            _ => Usage::InUse,
        }
    }

    /// This syncs nothing. It leaves the files as a crash of the process would, and the history
    /// keeps their commits in the log until a later sync has opened them again. Readers continue.
    fn close_if_idle(&self) {
        let Some(mut file) = self.file.try_lock() else { return };
        // A user pins the writer before it locks the file to open that.
        if self.pins.load(SeqCst) > 0 {
            return;
        }
        // Files that another program has removed stay open until they are inspected.
        // And only this writer still knows the frames behind the damage in a WAL.
        let can_reopen = |writer: &Writer| writer.is_in_place() && !writer.has_damaged_wal();
        let Some(writer) = file.writer.take_if(|writer| can_reopen(writer)) else { return };
        let is_closed = !self.has_users() && writer.is_sealed() && writer.close().unwrap_or(false);
        file.is_evicted = !is_closed;
    }
}

impl FileState {
    /// The last commit in the file, if that is open and matches one.
    pub(super) fn position(&self) -> Option<Position> {
        self.writer.as_ref()?.position()
    }

    /// Whether it is open, and could be closed without a sync.
    pub(super) fn is_sealed(&self) -> bool {
        self.writer.as_deref().is_some_and(Writer::is_sealed)
    }

    /// The change by another program, if it has been neither accepted nor rejected.
    pub(super) fn undecided_change(&self) -> Option<&ExternalChange> {
        self.change.as_ref().filter(|change| change.is_undecided)
    }
}

impl User {
    pub(super) fn new(database: Arc<Database>) -> User {
        database.users.fetch_add(1, SeqCst);
        User { pin: Some(Pin::new(database.clone())), database }
    }

    /// The name of the database.
    pub fn name(&self) -> &str {
        &self.database.name
    }

    /// Says that the user has opened its reader, and can do without the writer.
    pub fn unpin(&mut self) {
        self.pin = None;
    }

    /// Drops this, and returns the name of the database if that has no user now.
    pub fn leave(self) -> Option<String> {
        let database = self.database.clone();
        drop(self);
        (!database.has_users()).then(|| database.name.clone())
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.database.users.fetch_sub(1, SeqCst);
    }
}

impl Pin {
    pub(super) fn new(database: Arc<Database>) -> Pin {
        database.pins.fetch_add(1, SeqCst);
        Pin(database)
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.0.pins.fetch_sub(1, SeqCst);
    }
}
