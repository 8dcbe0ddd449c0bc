//! Raft: the only folder that names openraft. The leader appends what it has decided, the apply thread
//! hands committed entries to the files, and the read barrier makes reads linearizable.

mod append;
mod apply;

mod clock;
pub mod codec;
mod commit_search;
mod compaction;
mod failure;
mod follow;
#[cfg(test)]
mod fuzz;
mod handle;
mod heartbeats;
pub(crate) mod integrity;
mod leadership;
mod member;
mod membership;
mod network;
mod pulled_snapshot;
mod raft;
mod read;
mod read_leases;
mod requested_snapshot;
mod runtime;
mod snapshot;
mod space;
mod start;
mod status;
mod storage;
mod timing;
pub mod types;
mod view;

pub use failure::stopped_maybe_applied;
pub(crate) use follow::other_history;
pub use member::{DirectoryId, MemberEntry, MemberInfo};
pub use membership::{CurrentMembership, MemberChange};
pub use network::addresses::Addresses;
pub(crate) use pulled_snapshot::{IMAGE_RENEWAL, read_pages};
pub use raft::Consensus;
pub(crate) use raft::Options;
pub use read::barrier::ReadBarrier;
pub use read::index::{FollowerAck, ReadIndexes};
pub(crate) use read_leases::Commit;
pub(crate) use snapshot::databases::{Source, fetch_database, with_callback};
pub(crate) use snapshot::io::not_ready;
pub(crate) use timing::{HEARTBEAT, READ_LEASE_TIME, READ_LEASE_WAIT};
pub use timing::{LEADER_TIMEOUT, transfer_time};
