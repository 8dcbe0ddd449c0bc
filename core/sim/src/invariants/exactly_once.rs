//! An acknowledged write is applied exactly once, a definitely failed write never, and any other
//! write at most once (`docs/concepts/consistency.md`, "Writes"; Lee et al., "Implementing
//! Linearizability at Large Scale and Low Latency", SOSP 2015).

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};

use quorumlite::{Error, ErrorCode, ErrorKind};

use crate::trace::broken;

/// The outcome of a write as known to its caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Applied,
    NotApplied,
    Unknown,
}

impl Outcome {
    /// Classifies a result strictly by the table in `docs/concepts/consistency.md`.
    pub fn of<T>(result: &Result<T, Error>) -> Outcome {
        let Err(error) = result else { return Outcome::Applied };
        match (error.kind(), error.code()) {
            (_, ErrorCode::ResultDropped) => Outcome::Applied,
            (ErrorKind::Closed, _)
            | (
                _,
                ErrorCode::StoppedMaybeApplied
                | ErrorCode::TimeoutMaybeApplied
                | ErrorCode::PeerTimeout,
            ) => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }
}

/// Checks that a unique assignment (a key's result, a job, a name) is the same `now` as `earlier`.
pub fn check_repeat<T: PartialEq + Debug>(what: impl Display, earlier: Option<T>, now: T) {
    if let Some(earlier) = earlier.filter(|earlier| *earlier != now) {
        broken!("{what} was {earlier:?}, and is {now:?}")
    }
}

/// Writes that each leave their number in the database.
#[derive(Default)]
pub struct Ledger(Vec<Outcome>);

impl Ledger {
    /// Numbers a new write. Its outcome stays unknown if its caller is killed.
    pub fn begin(&mut self) -> i64 {
        self.0.push(Outcome::Unknown);
        self.0.len() as i64 - 1
    }

    pub fn end(&mut self, number: i64, outcome: Outcome) {
        self.0[number as usize] = outcome;
    }

    /// `found`: the numbers in `table`, after all calls have ended.
    pub fn check(&self, table: &str, found: &[i64]) {
        if let Err(what) = self.compare(found) {
            broken!("in {table}, {what}")
        }
    }

    fn compare(&self, found: &[i64]) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for &number in found {
            match usize::try_from(number).ok().and_then(|i| self.0.get(i)) {
                _ if !seen.insert(number) => {
                    return Err(format!("write {number} was applied twice"));
                }
                None => return Err(format!("nobody wrote {number}")),
                Some(Outcome::NotApplied) => {
                    return Err(format!("write {number} failed, and is there"));
                }
                Some(_) => {}
            }
        }
        let is_lost = |(number, outcome): &(i64, &Outcome)| {
            **outcome == Outcome::Applied && !seen.contains(number)
        };
        match (0..).zip(&self.0).find(is_lost) {
            Some((number, _)) => Err(format!("write {number} was acknowledged, and is lost")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_with_unknown_outcome_may_be_present_or_absent() {
        let ledger = Ledger(vec![Outcome::Applied, Outcome::NotApplied, Outcome::Unknown]);
        assert_eq!(ledger.compare(&[0]), Ok(()));
        assert_eq!(ledger.compare(&[2, 0]), Ok(()));
        for (found, expected_text) in [
            (&[2][..], "is lost"),
            (&[0, 1], "failed, and is there"),
            (&[0, 2, 2], "twice"),
            (&[0, 3], "nobody wrote"),
        ] {
            assert!(ledger.compare(found).unwrap_err().contains(expected_text), "{found:?}");
        }
    }
}
