//! Raft: the only folder that names openraft. The proposer puts many commands into one log entry,
//! the state machine hands committed entries to SQLite, the read barrier makes reads linearizable.

mod addresses;
pub mod agreement;
mod apply_loop;
mod clock;
mod closing;
pub mod codec;
mod decisions;
mod echo;
mod failure;
mod freshness;
#[cfg(test)]
mod fuzz;
mod held_back;
pub mod history;
mod incoming;
mod kept_log;
mod leadership;
mod live_database;
mod log_store;
mod maintenance;
pub mod member;
mod membership;
mod network;
mod own_batches;
mod pacing;
mod progress;
mod proposed;
mod proposer;
mod pulse;
mod raft;
mod read_barrier;
pub(crate) mod repair;
mod replica_hashes;
mod runtime;
mod service;
mod shipping;
mod shortcuts;
mod snapshot;
mod start;
mod state_machine;
mod status;
#[cfg(test)]
mod tests;
pub mod types;
mod witness;

pub use addresses::Addresses;
pub use agreement::DirectoryId;
pub use failure::stopped_maybe_applied;
pub use leadership::LEADER_FORGOTTEN;
pub use member::{MemberEntry, MemberInfo};
pub use membership::{CurrentMembership, MemberChange};
pub use network::time_on_the_way;
pub use proposed::Proposed;
pub use proposer::{MAX_BYTES, MAX_COMMANDS, TURN, TurnGuard};
pub use raft::Consensus;
pub use read_barrier::ReadBarrier;
pub use shipping::Shipped;
pub use state_machine::TRANSACTION_ENTRIES;
pub use witness::Witness;
