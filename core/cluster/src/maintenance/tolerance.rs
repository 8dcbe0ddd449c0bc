//! [`Tolerance`]: how many more voters can fail before writes stop.

use quorumlite_base::role::Role;
use quorumlite_base::status::Member;

/// The voters of a cluster, as one node sees them.
pub(super) struct Tolerance<'a> {
    working: Vec<&'a str>,
    failed: Vec<&'a str>,
}

impl<'a> Tolerance<'a> {
    pub(super) fn of(members: &'a [Member], is_working: impl Fn(&Member) -> bool) -> Self {
        let mut tolerance = Tolerance { working: Vec::new(), failed: Vec::new() };
        for voter in members.iter().filter(|m| m.role == Role::Voter) {
            match is_working(voter) {
                true => tolerance.working.push(&voter.node_id),
                false => tolerance.failed.push(&voter.node_id),
            }
        }
        tolerance
    }

    fn voters(&self) -> usize {
        self.working.len() + self.failed.len()
    }

    fn majority(&self) -> usize {
        self.voters() / 2 + 1
    }

    /// See `Status::failures_tolerated`.
    pub(super) fn failures(&self) -> u32 {
        self.working.len().saturating_sub(self.majority()) as u32
    }

    /// Whether a majority works without `node_id`.
    pub(super) fn can_stop(&self, node_id: &str) -> bool {
        self.working.iter().filter(|id| **id != node_id).count() >= self.majority()
    }

    /// See `Status::failover_warning`. `waiting` names the members that wait for their vote.
    pub(super) fn warning(&self, waiting: &[String]) -> Option<String> {
        if self.failures() > 0 {
            return None;
        }
        let reason = match (&self.working[..], &self.failed[..], waiting) {
            (_, [_, ..], _) => format!(
                "of {} voters, these are unreachable or cannot apply writes: {}. Start or repair \
                 them, or replace and remove those that are lost",
                self.voters(),
                self.failed.join(", ")
            ),
            ([only], _, [_, ..]) => format!(
                "{only} is the only voter, and {} will not vote until two such nodes are running \
                 and have caught up. Run three nodes",
                waiting.join(", ")
            ),
            ([only], ..) => format!("{only} is the only voter. Add two more"),
            _ => "every write needs both voters. Add a third".to_owned(),
        };
        Some(format!("the cluster has no failover: {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_working_voters_beyond_a_majority_can_fail() {
        // Working and failed voters, the failures tolerated, and whether a failed one can stop.
        for (working, failed, expected, can_stop) in [
            (2, 0, 0, true),
            (3, 0, 1, true),
            (2, 1, 0, true),
            (1, 2, 0, false),
            (4, 0, 1, true),
            (3, 1, 0, true),
            (2, 2, 0, false),
            (5, 0, 2, true),
        ] {
            let role = |i| if i < working + failed { Role::Voter } else { Role::Learner };
            let members: Vec<_> =
                (0..7).map(|i| Member::new(i.to_string(), String::new(), role(i))).collect();
            let tolerance = Tolerance::of(&members, |m| m.node_id < working.to_string());
            assert_eq!(tolerance.failures(), expected, "{working} and {failed}");
            assert_eq!(tolerance.warning(&[]).is_some(), expected == 0);
            assert_eq!(tolerance.can_stop("0"), expected > 0);
            assert_eq!(tolerance.can_stop(&working.to_string()), can_stop);
        }
    }
}
