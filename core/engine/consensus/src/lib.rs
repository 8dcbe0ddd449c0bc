//! Raft: the only crate that names openraft. The leader appends what it has decided, the apply
//! thread hands committed entries to the files, and the read barrier makes reads linearizable.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]
#![forbid(unsafe_code)]

mod append;
mod apply;
mod clock;
pub mod codec;
mod commit_search;
mod compaction;
mod errors;
mod failure;
mod follow;
#[cfg(test)]
mod fuzz;
mod handle;
mod heartbeats;
mod install_snapshot;
mod instance;
pub mod integrity;
mod leadership;
mod member;
mod membership;
mod network;
pub mod proto;
mod raft;
mod read;
mod read_leases;
mod runtime;
mod snapshot;
mod space;
mod start;
mod status;
mod storage;
mod timing;
pub mod types;
mod view;
mod watch;

pub use errors::not_ready;
pub use failure::stopped_maybe_applied;
pub use follow::other_history;
pub use member::{DirectoryId, MemberEntry, MemberInfo};
pub use membership::{CurrentMembership, MemberChange};
pub use network::addresses::Addresses;
pub use raft::Consensus;
pub use raft::Options;
pub use read::barrier::ReadBarrier;
pub use read::index::{FollowerAck, ReadIndexes};
pub use read_leases::Commit;
pub use snapshot::databases::fetch_database;
pub use snapshot::images::Requester;
pub use snapshot::receiver::{INCOMING, SEED_FILE};
pub use snapshot::source::{Source, with_callback};
pub use space::Growth;
pub use timing::{READ_LEASE_TIME, READ_LEASE_WAIT, Timing, transfer_time};
