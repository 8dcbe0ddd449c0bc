//! A plain SQLite file in WAL mode, read and written page by page. This crate runs no SQL, and
//! knows nothing about Raft or the network.
//!
//! ```text
//! changed pages ─ DeltaEncoder ─> Delta ─ (the caller's log) ─> Writer ─> app.db-wal ─> app.db
//!                      ^                                                      │            │
//!                      └──────────────────── Reader, in any process <─────────┴────────────┘
//! ```
//!
//! One [`Writer`] owns the files, and any number of [`Reader`]s take snapshots without its help.
//! Both follow SQLite's own locking protocol (<https://www.sqlite.org/walformat.html>). Any SQLite
//! can therefore read the files at the same time, and one that tries to write gets "database is
//! locked".
//!
//! A [`Store`](store::Store) keeps all databases of a node equal to one log. [`Places`] gives them
//! names that are the same on every machine, and [`SharedMemory`] tells other processes whether
//! they may read them.
//!
//! # Checksums and recovery
//!
//! Every page has a checksum, which is kept in a separate file and verified at each read. Their sum
//! is the checksum of the database, and each commit names it in its [`Position`]. The WAL's index
//! has no checksums: it counts as memory, and each writer rebuilds it.
//!
//! A commit is not synced, because the caller's log can repeat it. After a power cut, the files
//! hold some commit since the last [`Writer::sync`], but nothing on disk says which. The checksum
//! does: recovery skips the commits in the log up to the one that has the checksum of the files. If
//! none has, the files are damaged, or another program has changed them.
//!
//! Invariants, each covered by a test:
//! - A commit becomes visible only if the resulting checksum is the one that it names.
//! - The WAL is synced before a checkpoint overwrites the database file. That file and the
//!   checksums are synced before the WAL starts again, and the new WAL header before the first
//!   frame.
//! - The writer may die between any two steps. Snapshots stay valid, and new ones can be taken.
//! - After a failed sync, the writer refuses to commit, sync or checkpoint.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]

mod change;
mod checksum_file;
mod comparison;
mod delta;
mod error;
mod exclusive_lock;
mod file;
mod files;
#[cfg(target_os = "linux")]
mod folder_lock;
#[cfg(target_os = "linux")]
pub mod guest;
mod journal_mode;
mod lock_file;
mod lock_slot;
pub mod markers;
pub mod names;
mod origin;
mod overlay;
mod page;
mod places;
mod progress;
pub mod proto;
mod reader;
mod recent_commits;
mod shared_memory;
pub mod store;
mod wal;
mod wal_index;
mod writer;

pub use change::ChangeEncoder;
pub use checksum_file::file_stamp;
pub use comparison::{PAGES_PER_REQUEST, RESPONSE_BYTES};
pub use delta::{Delta, DeltaEncoder};
pub use error::{Error, Result};
pub use exclusive_lock::ExclusiveLock;
pub use files::{DATABASE_DESCRIPTORS, Paths, check_wal_not_planted};
#[cfg(target_os = "linux")]
pub use folder_lock::FolderLock;
pub use journal_mode::{may_have_hot_journal, switch_to_wal};
pub use lock_slot::{LockSlot, OFFER_TIME, OfferState};
pub use overlay::{Overlay, SharedOverlay};
pub use page::{
    EmptyDatabase, MAGIC, Pages, Position, Shape, page_checksum, set_shows_wal, shows_wal,
};
pub use places::{
    FILES_DATABASE, FOLDER, MAIN, Places, RESERVED_SUFFIX, check_name, is_guest, is_on_network,
    resolve,
};
pub use progress::{PROGRESS_TARGET, Progress};
pub use proto::Permissions;
pub use reader::{Reader, SuspendedReader};
pub use recent_commits::RecentCommits;
pub use shared_memory::{ClosableMemory, MemoryGuard, Shared, SharedMemory};
pub use wal_index::empty_index_header;
pub use writer::{Transaction, Writer};
