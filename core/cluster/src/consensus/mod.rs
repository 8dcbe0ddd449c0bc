//! Raft: the only folder that names openraft. The proposer puts many commands into one log entry,
//! the state machine hands committed entries to SQLite, the read barrier makes reads linearizable.

mod apply;
mod clock;
pub mod codec;
mod compaction;
mod failure;
#[cfg(test)]
mod fuzz;
pub mod integrity;
mod leadership;
pub mod member;
mod membership;
mod network;
mod propose;
mod raft;
mod read;
mod runtime;
mod snapshot;
mod start;
mod status;
mod storage;
mod tick_timer;
pub mod types;

pub use failure::stopped_maybe_applied;
pub use integrity::startup_check::DirectoryId;
pub use leadership::LEADER_TIMEOUT;
pub use member::{MemberEntry, MemberInfo};
pub use membership::{CurrentMembership, MemberChange};
pub use network::addresses::Addresses;
pub use network::client::transfer_time;
pub use propose::command::Proposed;
pub use propose::proposer::{MAX_BYTES, MAX_COMMANDS, MAX_RESERVATION, ReservationGuard};
pub use raft::Consensus;
pub use read::barrier::ReadBarrier;
pub use read::index::FollowerAck;
pub use storage::export::ArchivedEntry;
pub use storage::state_machine::TRANSACTION_ENTRIES;
