//! Raft: the only folder that names openraft. The proposer puts many commands into one log entry,
//! the state machine hands committed entries to SQLite, the read barrier makes reads linearizable.

mod addresses;
pub(crate) mod agreement;
mod apply_loop;
mod clock;
mod closing;
pub(crate) mod codec;
mod decisions;
mod echo;
mod failure;
mod freshness;
#[cfg(test)]
mod fuzz;
mod held_back;
pub(crate) mod history;
mod incoming;
#[cfg(test)]
mod instructions;
mod kept_log;
mod leadership;
mod live_database;
mod log_store;
mod maintenance;
pub(crate) mod member;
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
mod types;
mod witness;

pub(crate) use addresses::Addresses;
pub(crate) use agreement::DirectoryId;
pub(crate) use failure::stopped_maybe_applied;
pub(crate) use leadership::LEADER_FORGOTTEN;
pub(crate) use member::{MemberEntry, MemberInfo};
pub(crate) use membership::{CurrentMembership, MemberChange};
pub(crate) use network::time_on_the_way;
pub(crate) use proposed::Proposed;
pub(crate) use proposer::{MAX_BYTES, MAX_COMMANDS, TURN, TurnGuard};
pub(crate) use raft::Consensus;
pub(crate) use read_barrier::ReadBarrier;
pub(crate) use shipping::Shipped;
pub(crate) use state_machine::TRANSACTION_ENTRIES;
pub(crate) use witness::Witness;
