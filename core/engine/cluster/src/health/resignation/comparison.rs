//! [`Comparison`]: tells a leader that is slow from one that shares a delay with the other voters.

use std::time::Instant;

use quorumlite_consensus::Timing;

use crate::peers::problem::Vitals;

/// Follows a delayed leader over several polls, for as long as a majority is fast.
pub(super) struct Comparison {
    timing: Timing,
    /// When the first poll was sent.
    began: Instant,
    /// The first index that the majority had applied before the leader, and when that was seen.
    missing: Option<(u64, Instant)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Slow,
    Recovered,
    Undecided,
}

impl Comparison {
    pub(super) fn begin(timing: Timing, now: Instant) -> Comparison {
        Comparison { timing, began: now, missing: None }
    }

    /// Takes in a poll in which a fast majority had applied `majority_index`.
    pub(super) fn judge(&mut self, leader: &Vitals, majority_index: u64, now: Instant) -> Verdict {
        self.missing.take_if(|(index, _)| *index <= leader.applied_index);
        if self.missing.is_none() && majority_index > leader.applied_index {
            self.missing = Some((majority_index, now));
        }

        let has_slow_disk =
            leader.has_slow_disk() && now - self.began >= self.timing.slow_disk_time();
        let applies_late =
            self.missing.is_some_and(|(_, since)| now - since >= self.timing.max_apply_delay());
        if has_slow_disk || applies_late {
            Verdict::Slow
        } else if self.missing.is_none() && leader.has_fast_disk() {
            Verdict::Recovered
        } else {
            Verdict::Undecided
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorumlite_base::env;

    use super::Verdict::{Recovered, Slow, Undecided};
    use super::*;
    use crate::proto::PingResponse;

    /// The verdict after each poll. A poll is its time in milliseconds, the leader's applied index,
    /// and that of the majority.
    fn verdicts(disk_stall_ms: u64, polls: &[(u64, u64, u64)]) -> Vec<Verdict> {
        let began = env::now();
        let mut comparison = Comparison::begin(Timing::new(Timing::DEFAULT), began);
        let mut verdicts = Vec::new();
        for &(time, applied_index, majority_index) in polls {
            let pong = PingResponse { applied_index, disk_stall_ms, ..Default::default() };
            let now = began + Duration::from_millis(time);
            verdicts.push(comparison.judge(&Vitals::from_ping(&pong), majority_index, now));
        }
        verdicts
    }

    #[test]
    fn a_slow_disk_counts_once_the_other_disks_have_been_probed() {
        assert_eq!(verdicts(2000, &[(799, 5, 5), (800, 5, 5)]), [Undecided, Slow]);
        assert_eq!(verdicts(1999, &[(5000, 5, 5)]), [Undecided]);
    }

    #[test]
    fn a_leader_is_slow_if_it_applies_one_entry_two_seconds_late() {
        let polls = [(100, 5, 7), (2099, 6, 9), (2100, 6, 9)];
        assert_eq!(verdicts(0, &polls), [Undecided, Undecided, Slow]);
    }

    #[test]
    fn a_leader_that_keeps_up_is_not_slow() {
        let polls = [(0, 5, 6), (1500, 6, 7), (3000, 7, 8), (4500, 8, 8)];
        assert_eq!(verdicts(0, &polls), [Undecided, Undecided, Undecided, Recovered]);
    }
}
