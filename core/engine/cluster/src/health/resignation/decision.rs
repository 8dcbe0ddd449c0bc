//! [`decide`]: whether a leader with a local fault gives up leadership, and to whom.
//!
//! A successor must be free of the leader's fault, and of any that would make it hand leadership
//! back. So a fault that all voters share causes no election.

use std::fmt;

/// Why a leader serves the cluster badly, although it still sends heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Its network loses large packets, while that of a majority of the voters does not.
    LosesLargePackets,
    /// Its system database is damaged, so it applies nothing.
    DamagedReplica,
    /// It cannot use the file of a database, on which it runs single writes and derives feeds.
    UnusableDatabase,
    /// A write of so many bytes is waiting, and does not fit on its disk.
    NoSpaceFor(u64),
    /// Its disk is slow, or it applies entries much later than a majority.
    Slow,
    /// It has the option `avoid_leadership`.
    AvoidsLeadership,
}

/// The health of the voters, as the leader sees it.
#[derive(Debug, Clone)]
pub(super) struct Voters {
    /// How many there are, including the leader and those that do not answer.
    pub count: usize,
    /// The index that the leader had applied before it asked the others.
    pub leader_index: u64,
    /// The others that have answered.
    pub others: Vec<Voter>,
}

/// What another voter has answered.
#[derive(Debug, Clone)]
pub(super) struct Voter {
    pub node_id: String,
    pub applied_index: u64,
    /// How many bytes a write may add there, if known.
    pub writable_bytes: Option<u64>,
    pub has_fast_disk: bool,
    pub has_unusable_database: bool,
    /// It cannot store or apply entries now.
    pub is_impaired: bool,
    /// It is worse off than the leader in a way that rules out any transfer, even by an operator.
    pub is_unfit: bool,
    /// It would hand leadership on, so any other successor is better.
    pub avoids_leadership: bool,
}

/// How a leader gives up leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Transfer it to this voter, unless that fails to catch up. The leader then carries on.
    Transfer(String),
    /// Offer it to each fit voter in turn, because this leader cannot carry on.
    StepDown,
    /// Let the others elect a leader, because they cannot get the end of this one's log.
    Resign,
}

/// The first of the leader's `faults` that a change of leader would remedy, and how to make that
/// change. `None` if the leader should stay.
pub(super) fn decide(faults: &[Fault], voters: &Voters) -> Option<(Fault, Action)> {
    faults.iter().find_map(|&fault| Some((fault, remedy(fault, voters)?)))
}

fn remedy(fault: Fault, voters: &Voters) -> Option<Action> {
    let successor = match fault {
        Fault::LosesLargePackets => return Some(Action::Resign),
        Fault::DamagedReplica => {
            let has_successor = voters.others.iter().any(|voter| !voter.is_unfit);
            return has_successor.then_some(Action::StepDown);
        }
        Fault::UnusableDatabase => voters
            .others
            .iter()
            .filter(|voter| voter.can_lead() && !voter.has_unusable_database)
            .max_by_key(|voter| (!voter.avoids_leadership, voter.applied_index)),
        // The next two need a majority without this node, or no other leader would do better.
        Fault::NoSpaceFor(bytes) => voters
            .majority_with(|voter| voter.writable_bytes >= Some(bytes))?
            .into_iter()
            .filter(|voter| voter.can_lead())
            .max_by_key(|voter| (!voter.avoids_leadership, voter.writable_bytes)),
        Fault::Slow => voters
            .fast_majority()?
            .into_iter()
            .filter(|voter| voter.can_lead())
            .max_by_key(|voter| (!voter.avoids_leadership, voter.applied_index)),
        Fault::AvoidsLeadership => voters
            .others
            .iter()
            .filter(|voter| voter.can_lead() && !voter.avoids_leadership)
            .filter(|voter| voter.has_fast_disk && !voter.has_unusable_database)
            .max_by_key(|voter| voter.applied_index),
    };
    successor.map(|voter| Action::Transfer(voter.node_id.clone()))
}

impl Voters {
    /// The highest index that a majority has applied, if it consists of other voters with fast
    /// disks and no less data than the leader.
    pub(super) fn fast_majority_index(&self) -> Option<u64> {
        let mut fast = self.fast_majority()?;
        fast.sort_by_key(|voter| std::cmp::Reverse(voter.applied_index));
        Some(fast[self.count / 2].applied_index)
    }

    fn fast_majority(&self) -> Option<Vec<&Voter>> {
        self.majority_with(|voter| {
            voter.has_fast_disk && !voter.is_impaired && voter.applied_index >= self.leader_index
        })
    }

    /// The other voters that meet `condition`, if they are a majority of all voters.
    fn majority_with(&self, condition: impl Fn(&Voter) -> bool) -> Option<Vec<&Voter>> {
        let found: Vec<_> = self.others.iter().filter(|voter| condition(voter)).collect();
        (found.len() > self.count / 2).then_some(found)
    }
}

impl Voter {
    fn can_lead(&self) -> bool {
        !self.is_unfit && !self.is_impaired
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::LosesLargePackets => "its network loses large packets",
            Fault::DamagedReplica => "its replica is damaged",
            Fault::UnusableDatabase => "it cannot use a database",
            Fault::NoSpaceFor(_) => "it has no disk space for a write",
            Fault::Slow => "it is slower than the other voters",
            Fault::AvoidsLeadership => "it has the option avoid_leadership",
        })
    }
}

#[cfg(test)]
#[path = "decision_tests.rs"]
mod tests;
