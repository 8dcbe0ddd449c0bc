//! One invariant per file. A violation ends the run and reports that file's name.
//!
//! Raft invariants observe each node's log operations ([`Invariants`]). Database invariants see
//! only the results that clients received, which the workloads pass to them.

mod applied;
pub mod bank_total;
pub mod bounds;
mod committed;
pub mod current_value;
pub mod device_view;
pub mod exactly_once;
pub mod feed_replay;
pub mod fresh_reads;
pub mod guards;
pub mod linearizable;
mod log_matching;
pub mod offline_edits;
mod one_cluster;
mod one_leader;
pub mod page_history;
mod pre_vote;
pub mod refused_reads;
pub mod serializable;
#[cfg(test)]
mod serializable_tests;
pub mod session;
pub mod session_index;
pub mod stays_up;

use std::sync::{LazyLock, Mutex, MutexGuard};

use quorumlite::Status;
use quorumlite::simulation::Observed;

use crate::identity::name;
use crate::lock::Locked;

/// The observations from all nodes.
#[derive(Default)]
pub struct Invariants {
    cluster: one_cluster::OneCluster,
    votes: one_leader::Votes,
    candidacies: pre_vote::Candidacies,
    entries: log_matching::Entries,
    committed: committed::Committed,
    applied: applied::Applied,
}

pub fn invariants() -> MutexGuard<'static, Invariants> {
    static INVARIANTS: LazyLock<Mutex<Invariants>> = LazyLock::new(Mutex::default);
    INVARIANTS.locked()
}

impl Invariants {
    /// Records an event on `machine`, which has `received` this many packets.
    pub fn observe(&mut self, machine: usize, what: &Observed, received: u64) {
        match what {
            // A dial-out replica's vote names no node.
            Observed::Voted { candidate, .. } if candidate.is_empty() => {}
            Observed::Voted { term, candidate, is_elected } => {
                self.votes.see(machine, *term, candidate, *is_elected);
                if !is_elected && *candidate == name(machine) {
                    self.candidacies.see(machine, received);
                }
            }
            Observed::Appended { entry, previous_term } => {
                self.entries.see(entry, *previous_term);
                self.committed.see_appended(entry);
            }
            Observed::Committed { index, term } => {
                self.committed.see(*index, *term, &self.entries);
                if self.votes.leads(machine) {
                    self.applied.see_committed(*index);
                }
            }
            Observed::Applying(entry) => self.applied.see(entry, &self.committed),
            Observed::Quarantined { .. } => {}
            Observed::Truncated { .. } | Observed::Purged { .. } | Observed::Installing { .. } => {}
        }
    }

    /// Records that this process is about to open its node.
    pub fn see_opening(&mut self) {
        self.applied.see_opening();
    }

    /// Checks the status of an open node.
    pub fn see_status(&mut self, status: &Status) {
        self.cluster.see(status);
    }

    /// Forgets the votes of `machine`, whose disk was replaced.
    pub fn forget(&mut self, machine: usize) {
        self.votes.forget(machine);
    }
}
