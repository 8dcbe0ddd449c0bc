//! [`judge`]: decides from the members' digests or content hashes whether one replica is damaged.

/// A member's digest or content hash at the log index being compared.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Report {
    pub node_id: String,
    pub is_voter: bool,
    /// Its engine is not the active one.
    pub is_foreign: bool,
    pub value: String,
}

/// What a comparison shows about one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority of the voters has its value.
    Sound,
    /// It must yield to another value.
    Damaged,
    /// The values differ, and none has a majority.
    Split,
    /// Nothing contradicts it, but too few members confirm it.
    Unconfirmed,
}

/// Judges `mine`, which is one of `reports`, in a cluster with this many `voters`.
///
/// If any member has the active engine, values that only foreign members report do not count.
pub(super) fn judge(mine: &Report, reports: &[Report], voters: usize) -> Verdict {
    let all_foreign = reports.iter().all(|report| report.is_foreign);
    let counted = || reports.iter().filter(|report| all_foreign || !report.is_foreign);
    let votes = |value: &str| reports.iter().filter(|r| r.is_voter && r.value == value).count();
    match counted().find(|report| votes(&report.value) > voters / 2) {
        Some(majority) if majority.value == mine.value => Verdict::Sound,
        Some(_) => Verdict::Damaged,
        None if counted().any(|a| counted().any(|b| a.value != b.value)) => Verdict::Split,
        None if counted().any(|report| report.value != mine.value) => Verdict::Damaged,
        None => Verdict::Unconfirmed,
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Damaged, Sound, Split, Unconfirmed};
    use super::*;

    #[test]
    fn only_a_majority_or_the_active_engine_overrules_a_replica() {
        // Each word is a value, with F for a foreign member and L for a learner. The first is judged.
        let cases = [
            ("a", 1, Sound),
            ("a", 3, Unconfirmed),
            ("a a b", 3, Sound),
            ("a b b", 3, Damaged),
            ("a b", 2, Split),
            ("a b c", 3, Split),
            ("a b b", 5, Split),
            ("a a b b", 4, Split),
            ("a b bL bL", 3, Split),
            ("aL b", 1, Damaged),
            ("a bF bF", 3, Unconfirmed),
            ("aF aF b", 3, Damaged),
            ("a b bF", 3, Damaged),
            ("aF b c", 3, Split),
            ("aF bF bF", 3, Damaged),
        ];
        for (case, voters, expected) in cases {
            let report = |word: &str| Report {
                node_id: String::new(),
                is_voter: !word.contains('L'),
                is_foreign: word.contains('F'),
                value: word[..1].to_owned(),
            };
            let reports: Vec<_> = case.split(' ').map(report).collect();
            assert_eq!(judge(&reports[0], &reports, voters), expected, "{case} of {voters}");
        }
    }
}
