//! `quorumlite run --files`: replicates the ordinary files of one active instance, on Linux.
//!
//! ```text
//! active:   folders ─ inotify ─> capture ─┐
//!                                         ├─ the files database, replicated like any other
//! standby:  folders <─────────── mirror ──┘
//! ```
//!
//! The files are rows of one `database`, so repair, fencing and backups cover them. On the active
//! machine, `capture` commits what changes in the folders, and each commit of the application first
//! waits for the changes before it (`events`). On the others, `mirror` makes the folders equal to
//! the database. One thread does whichever applies (`worker`), and [`Replicator`] controls it.
//!
//! While a file cannot be replicated, all commits fail, because any of them may refer to it.
//!
//! `first_start` chooses the machine whose folders a cluster begins with, and [`Trash`] brings
//! deleted files back. All access to the folders goes through `directory`, which follows no link.
//!
//! This is an internal crate with no stable API. `docs/guides/folders.md` describes the behavior.

#![cfg(target_os = "linux")]
#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod above;
mod capture;
mod claims;
mod content;
mod database;
mod directory;
mod events;
mod first_start;
mod index;
mod mirror;
mod mounts;
mod notices;
mod owners;
mod replica;
mod replicator;
mod selection;
mod stat;
mod trash;
mod tree;
mod worker;
mod writer;

pub use first_start::{Readiness, has_folders};
pub use replicator::{Replicator, check_folders, folders_variable};
pub use selection::Selection;
pub use trash::{DeletedFile, Trash};
