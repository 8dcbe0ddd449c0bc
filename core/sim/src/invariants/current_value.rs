//! No call finds a value that was replaced before it began, even if the write that replaced it has
//! changed nothing (`docs/concepts/consistency.md`). This is a regular register with several
//! writers (Lamport, "On Interprocess Communication", 1986). Values may repeat, and the first one
//! is 0.

use quorumlite::Consistency;

use super::exactly_once::Outcome;
use crate::trace::broken;

/// A position in the real-time order of one register's events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(u64);

/// When the register gets its first value.
const CREATION: Moment = Moment(0);
/// A stale read counts as one that has begun then.
const EARLIEST: Moment = Moment(1);
const NEVER: Moment = Moment(u64::MAX);

/// What a call promises about the value that it reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promise {
    /// It was committed at some time.
    Committed,
    /// It is as new as every write that had returned.
    Acknowledged,
    /// It is also as new as every value that was read.
    Linearizable,
    /// A write has left it: as `Acknowledged`, and later calls find nothing older.
    Written,
}

impl Promise {
    pub fn of_read(level: Consistency) -> Promise {
        match level {
            Consistency::Acknowledged => Promise::Acknowledged,
            Consistency::Linearizable => Promise::Linearizable,
            Consistency::None | Consistency::Session => Promise::Committed,
        }
    }
}

/// A call that has stored its value between its two moments, or may have.
#[derive(Clone, Copy)]
struct Write {
    value: i64,
    began: Moment,
    ended: Moment,
}

#[derive(Debug)]
struct Report {
    value: i64,
    promise: Promise,
    began: Moment,
    ended: Moment,
}

/// The history of one value.
#[derive(Default)]
pub struct Register {
    moments: u64,
    writes: Vec<Write>,
    reports: Vec<Report>,
}

impl Register {
    pub fn now(&mut self) -> Moment {
        self.moments += 1;
        Moment(EARLIEST.0 + self.moments)
    }

    /// Unless the write is ended, it may take effect at any later time.
    pub fn begin_write(&mut self, value: i64) -> Moment {
        let began = self.now();
        self.writes.push(Write { value, began, ended: NEVER });
        began
    }

    pub fn end_write(&mut self, began: Moment, outcome: Outcome) {
        let position = self.writes.partition_point(|write| write.began < began);
        match outcome {
            Outcome::Applied => {
                self.writes[position].ended = self.now();
                self.report(began, self.writes[position].value, Promise::Written);
            }
            Outcome::NotApplied => _ = self.writes.remove(position),
            Outcome::Unknown => {}
        }
    }

    /// Records that a call has just returned `value`.
    pub fn report(&mut self, began: Moment, value: i64, promise: Promise) {
        let began = if promise == Promise::Committed { EARLIEST } else { began };
        let ended = self.now();
        self.reports.push(Report { value, promise, began, ended });
    }

    /// Checks the newest report, so that a trace ends at the violation.
    pub fn check_last(&self, name: &str) {
        if let Some(report) = self.reports.last() {
            self.check(name, report);
        }
    }

    /// Checks all reports, including those of a write that has failed since.
    pub fn check_all(&self, name: &str) {
        for report in &self.reports {
            self.check(name, report);
        }
    }

    fn check(&self, name: &str, report: &Report) {
        if let Some(reason) = self.violation(report) {
            broken!("{name} has {report:?}, {reason}")
        }
    }

    fn violation(&self, report: &Report) -> Option<String> {
        let first = Write { value: 0, began: CREATION, ended: CREATION };
        let writes = self.writes.iter().chain([&first]);
        let sources =
            writes.filter(|write| write.value == report.value && write.began < report.ended);
        let Some(last_stored) = sources.map(|write| write.ended).max() else {
            return Some("which no commit has stored".to_owned());
        };
        let replaces = |other: &&Report| {
            let is_binding =
                other.promise == Promise::Written || report.promise == Promise::Linearizable;
            let is_between = last_stored < other.began && other.ended < report.began;
            is_binding && is_between && other.value != report.value
        };
        self.reports.iter().find(replaces).map(|other| format!("after {other:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(writes: &[(i64, Outcome)]) -> Register {
        let mut register = Register::default();
        for &(value, outcome) in writes {
            let began = register.begin_write(value);
            register.end_write(began, outcome);
        }
        register
    }

    fn accepts(register: &mut Register, value: i64, promise: Promise) -> bool {
        let began = register.now();
        register.report(began, value, promise);
        register.violation(register.reports.last().unwrap()).is_none()
    }

    #[test]
    fn a_repeated_write_counts_while_the_first_is_pending() {
        let register = &mut after(&[(1, Outcome::Unknown), (1, Outcome::Applied)]);
        assert!(accepts(register, 0, Promise::Committed));
        assert!(!accepts(register, 0, Promise::Acknowledged));
        assert!(!accepts(register, 0, Promise::Written));
    }

    #[test]
    fn only_a_write_with_unknown_outcome_may_take_effect_later() {
        for outcome in [Outcome::Applied, Outcome::NotApplied, Outcome::Unknown] {
            let register = &mut after(&[(1, outcome), (0, Outcome::Applied)]);
            assert_eq!(accepts(register, 1, Promise::Acknowledged), outcome == Outcome::Unknown);
        }
    }

    #[test]
    fn only_a_linearizable_read_must_follow_other_reads() {
        let register = &mut after(&[(1, Outcome::Unknown)]);
        assert!(accepts(register, 1, Promise::Committed));
        assert!(accepts(register, 0, Promise::Acknowledged));
        assert!(!accepts(register, 0, Promise::Linearizable));
    }
}
