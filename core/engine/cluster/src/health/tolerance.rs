//! [`Tolerance`]: how many more voters can fail before writes stop.

/// The sets of voters whose majorities writes need, as one node sees them.
pub(super) struct Tolerance(Vec<Voters>);

struct Voters {
    working: Vec<String>,
    failed: Vec<String>,
}

impl Voters {
    fn len(&self) -> usize {
        self.working.len() + self.failed.len()
    }

    fn majority(&self) -> usize {
        self.len() / 2 + 1
    }

    fn spare(&self) -> usize {
        self.working.len().saturating_sub(self.majority())
    }
}

impl Tolerance {
    pub(super) fn of(voter_sets: Vec<Vec<String>>, is_working: impl Fn(&str) -> bool) -> Self {
        let split = |set: Vec<String>| {
            let (working, failed) = set.into_iter().partition(|id| is_working(id));
            Voters { working, failed }
        };
        Tolerance(voter_sets.into_iter().map(split).collect())
    }

    /// See `Status::failures_tolerated`.
    pub(super) fn failures(&self) -> u32 {
        self.0.iter().map(Voters::spare).min().unwrap_or(0) as u32
    }

    /// Whether writes can continue without `node_id`.
    pub(super) fn can_stop(&self, node_id: &str) -> bool {
        let others = |voters: &Voters| voters.working.iter().filter(|id| *id != node_id).count();
        self.0.iter().all(|voters| others(voters) >= voters.majority())
    }

    /// See `ProblemCode::NoFailover`. `waiting` names the members that wait for their vote.
    pub(super) fn warning(&self, waiting: &[String]) -> Option<String> {
        let voters = self.0.iter().find(|voters| voters.spare() == 0)?;
        let reason = match (&voters.working[..], &voters.failed[..], waiting) {
            (_, [_, ..], _) => format!(
                "these voters are unreachable, slow or unable to apply writes: {} ({} of {}). \
                 Start or repair them, or replace and remove those that are lost",
                voters.failed.join(", "),
                voters.failed.len(),
                voters.len()
            ),
            ([only], _, [_, ..]) => format!(
                "{only} is the only voter, and {} will not vote until three nodes are running \
                 and have caught up. Start a third, or check the members that are unreachable",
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
    fn only_working_voters_beyond_each_majority_can_fail() {
        // The voters, of which the capital ones have failed; the failures tolerated; and those of
        // `a`, `b`, `X` and the learner `z` that can stop.
        for (sets, failures, can_stop) in [
            ("ab", 0, "Xz"),
            ("abc", 1, "abXz"),
            ("abX", 0, "Xz"),
            ("aXY", 0, ""),
            ("abcd", 1, "abXz"),
            ("abcX", 0, "Xz"),
            ("abXY", 0, ""),
            ("abcde", 2, "abXz"),
            ("abc a", 0, "bXz"),
        ] {
            let voters = sets.split(' ').map(|set| set.chars().map(String::from).collect());
            let tolerance = Tolerance::of(voters.collect(), |id| id == id.to_lowercase());
            assert_eq!(tolerance.failures(), failures, "{sets}");
            assert_eq!(tolerance.warning(&[]).is_some(), failures == 0, "{sets}");
            let stoppable = ["a", "b", "X", "z"].into_iter().filter(|id| tolerance.can_stop(id));
            assert_eq!(stoppable.collect::<String>(), can_stop, "{sets}");
        }
    }
}
