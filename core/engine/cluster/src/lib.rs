//! Commits, membership and request routing for one node, on top of [`quorumlite_consensus`].
//!
//! From the bottom up: `replica` and `peers` hold the state of the local node and of the other
//! members; `routing` takes requests to the leader. `write_lock`, `commit`, `files` and `links`
//! replicate the commits of SQLite connections as pages, and `databases` connects those four.
//! `pending_writes` has the content of the outbox, which a device's connections read too.
//! `writes` runs SQL on the leader. `membership`, `backup`, `feeds`, `health`, `devices` and
//! `bootstrap` build on these, and `dispatch` answers other nodes. [`ClusterCore`] connects them.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]
#![forbid(unsafe_code)]

mod assembly;
pub mod backup;
mod bootstrap;
pub mod check;
pub mod codec;
mod commit;
pub mod config;
mod databases;
mod devices;
mod directory;
mod dispatch;
mod feeds;
mod files;
mod health;
mod identity;
mod import_file;
mod links;
mod membership;
mod peers;
mod pending_writes;
mod plain_file;
pub mod proto;
pub mod recover;
mod registry;
mod replica;
mod routing;
pub mod webhook;
mod write_lock;
mod writes;

pub use assembly::ClusterCore;
pub use bootstrap::import::check_import_file;
pub use bootstrap::probe::check_same_cluster;
pub use commit::{load_receipt, transaction_receipt};
pub use databases::{Databases, WritePosition};
pub use devices::Tokens;
pub use directory::home::accept_move;
pub use directory::lock_file::LockFile;
pub use directory::sign_out::{check_no_pending_writes, sign_out};
pub use directory::{DataDirectory, StoredIdentity, canonical, hex, is_data_directory};
pub use files::{Barrier, FolderReplicator, Folders, Machines};
pub use identity::wrong_node_id;
pub use import_file::has_accepted_import;
pub use links::Channel;
pub use peers::supervisors::Activity;
pub use plain_file::file_stamp;
pub use registry::{Registry, Slot};
pub use routing::{Caller, ExternalId, RequestId, RequestIds, log_index};
pub use writes::{
    MAX_COMMAND_BYTES, MAX_GROUP_BYTES, MAX_GROUP_WRITES, MAX_STATEMENTS, Write, Writes,
    check_size, group_from_proto, group_to_proto,
};
