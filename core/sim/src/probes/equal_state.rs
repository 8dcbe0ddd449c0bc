//! Replicas that have applied the same log index have the same content (Schneider, "Implementing Fault-Tolerant Services
//! Using the State Machine Approach", 1990; `ARCHITECTURE.md`, "Determinism").

use std::collections::BTreeMap;

use quorumlite::Status;

use super::liveness;
use crate::identity::name;
use crate::trace::{broken, note, require};
use crate::world::world;

/// Checks the result of the nodes' own periodic comparison of content hashes.
pub fn see_status(status: &Status) {
    if let Some(divergence) = &status.divergence {
        broken!("{} reports: {divergence}", status.node_id)
    }
}

/// A repair would hide a determinism bug, so only injected damage may cause a quarantine.
pub fn see_quarantine(machine: usize, evidence: &str) {
    let is_injected = world().machine(machine).has_flipped_bits;
    require!(is_injected, "{} is quarantined: {evidence}", name(machine));
}

/// Once the cluster is idle, the simulator compares the replicas independently.
pub fn check_all() {
    let mut hashes = BTreeMap::new();
    let converged = world().wait_until(liveness::BOUND, || {
        let mut indexes = Vec::new();
        for machine in world().all_with_devices() {
            let hash = |_, node: quorumlite::Node| async move { node.content_hash().await.ok() };
            let found = liveness::retry_until(machine, liveness::BOUND, hash);
            note!("{} has {:.12} at {}", name(machine), found.hash, found.index);
            let (other, hash) = hashes.entry(found.index).or_insert((machine, found.hash.clone()));
            require!(
                *hash == found.hash,
                "{} and {} differ at index {}",
                name(*other),
                name(machine),
                found.index
            );
            indexes.push(found.index);
        }
        indexes.iter().all(|index| *index == indexes[0])
    });
    require!(converged, "the nodes do not reach the same index");
}
