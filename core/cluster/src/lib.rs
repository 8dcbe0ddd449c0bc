//! Consensus, membership and request routing for one node.
//!
//! From the bottom up: `consensus` runs Raft; `replica` and `peers` hold the state of the local
//! node and of the other members; `routing` takes requests to the leader; `databases` replicates
//! commits as pages; `writes` runs SQL on the leader; `membership`, `maintenance`
//! and `bootstrap` build on these; `dispatch` answers other nodes. [`ClusterCore`]
//! connects them.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]
#![forbid(unsafe_code)]

pub mod archive;
pub mod backup_file;
mod bootstrap;
pub mod check;
pub mod config;
pub mod consensus;
mod core;
mod databases;
mod devices;
mod dial_out;
mod directory;
mod discovery;
mod dispatch;
mod file_faults;
#[cfg(any(feature = "object-store", feature = "webhooks"))]
mod http;
pub mod http_options;
mod identity;
mod import_file;
mod leader_options;
mod lock_file;
mod maintenance;
mod membership;
mod network_paths;
mod outbox;
mod peers;
mod plain_file;
mod problem;
pub mod proto;
pub mod random;
pub mod recover;
mod registry;
mod replica;
mod routing;
mod supervisors;
mod uplink;
pub mod webhook;
mod writes;

pub use bootstrap::boot::check_import_file;
pub use bootstrap::probe::check_same_cluster;
pub use databases::{Channel, Databases, load_receipt, transaction_receipt, write_all};
pub use devices::Tokens;
pub use directory::{DataDirectory, StoredIdentity, canonical, hex, is_data_directory};
pub use identity::wrong_node_id;
pub use lock_file::LockFile;
pub use plain_file::file_stamp;
pub use registry::{Registry, Slot};
pub use routing::{Caller, ExternalId, RequestId, RequestIds, log_index};
pub use supervisors::Activity;
pub use writes::{
    MAX_COMMAND_BYTES, MAX_GROUP_BYTES, MAX_GROUP_WRITES, MAX_STATEMENTS, Write, Writes,
    check_size, group_from_proto, group_to_proto,
};

pub use self::core::ClusterCore;
