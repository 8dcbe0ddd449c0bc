//! [`ApplyWatchdog`]: lets a cluster take back a command that holds it up.
//!
//! Steps ([`budget`](crate::runtime::budget)) bound what a command does, equally on every node, but
//! they do not see all that SQLite does for it. What they miss would hold up every node for hours. So a
//! leader whose apply thread has worked on one command for much longer than its budget stands for has an
//! entry committed that voids it. That must not happen where a node has applied the command, or will
//! have by then. Each member is asked first to **hold** the entry: it goes on with it, but does not commit
//! it before it knows what was decided. That it learns from the log, whatever becomes of the leader: from
//! the leader's decision, which comes in any case, or from an entry of a later term. (What the leader had
//! proposed is before that one, or lost.)
//!
//! A member that is started again has forgotten what it held. If it commits the entry before it hears of a
//! decision against it, it finds that out when it applies the decision, and stops.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::{Condvar, Mutex};
use rusqlite::{Connection, InterruptHandle};

use crate::state::meta::Position;

/// An entry of which a leader wants to know that nobody commits it before a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hold {
    /// The entry.
    pub index: u64,
    /// The term of the leader.
    pub term: u64,
    /// Its last entry: the decision comes after it.
    pub after: u64,
}

/// See the module's documentation.
#[derive(Default)]
pub struct ApplyWatchdog {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    open: Option<Open>,
    /// Everything up to this entry is committed, or about to be.
    settled: u64,
    held: Option<Hold>,
    /// Up to this entry this node may have applied more than it knows, and told callers.
    answered: u64,
    /// Entries that were taken back, as far as the writer does not know it yet.
    voided: BTreeSet<u64>,
    /// The last committed entry that this node has heard of.
    observed: Option<Position>,
    closed: bool,
    abandoned: bool,
    /// Ends what replaces the database meanwhile, if anything does.
    replacing: Option<Cancel>,
}

/// How a transaction ended that was not committed.
#[derive(Debug, PartialEq, Eq)]
pub enum RolledBack {
    /// As it says itself.
    ByItself,
    /// Something in it was taken back: whatever it ended with may come from being interrupted.
    Voided,
    /// So, because the node is closed.
    Abandoned,
}

/// The transaction that is open.
struct Open {
    entries: RangeInclusive<u64>,
    interrupt: InterruptHandle,
}

impl State {
    /// Whether something in the open transaction was taken back since it began.
    fn is_voided(&self) -> bool {
        let Some(open) = &self.open else { return false };
        self.voided.range(open.entries.clone()).next().is_some()
    }

    fn is_held(&self) -> bool {
        let (Some(open), Some(held)) = (&self.open, &self.held) else { return false };
        open.entries.contains(&held.index)
    }

    fn interrupt(&self) {
        if let Some(open) = self.open.as_ref().filter(|_| self.is_voided()) {
            open.interrupt.interrupt();
        }
    }
}

impl ApplyWatchdog {
    /// The writer opens a transaction for `entries`. Gives those among them that were taken back.
    pub fn begin(&self, conn: &Connection, entries: RangeInclusive<u64>) -> BTreeSet<u64> {
        let mut state = self.state.lock();
        state.settled = state.settled.max(entries.start().saturating_sub(1));
        let mut voided = state.voided.split_off(entries.start());
        state.voided = voided.split_off(&(entries.end() + 1));
        state.open = Some(Open { entries, interrupt: conn.get_interrupt_handle() });
        voided
    }

    /// Waits until nothing in the open transaction is held. False: something in it was taken back, and it
    /// must be rolled back.
    ///
    /// # Errors
    /// `Closed`: nobody will say what was decided.
    pub(crate) fn may_commit(&self) -> Result<bool> {
        let mut state = self.state.lock();
        let waits = |s: &mut State| s.is_held() && !s.is_voided() && !s.closed;
        self.changed.wait_while(&mut state, waits);
        if state.is_voided() {
            return Ok(false);
        }
        if state.is_held() || state.abandoned {
            return Err(Error::closed());
        }
        if let Some(open) = state.open.take() {
            state.settled = *open.entries.end();
        }
        Ok(true)
    }

    /// The transaction that was open is rolled back.
    pub(crate) fn rolled_back(&self) -> RolledBack {
        let mut state = self.state.lock();
        let voided = state.is_voided();
        state.open = None;
        match voided {
            _ if state.abandoned => RolledBack::Abandoned,
            true => RolledBack::Voided,
            false => RolledBack::ByItself,
        }
    }

    /// A power cut may have taken back what this node had applied of the entries up to `upto`.
    pub fn assume_applied(&self, upto: u64) {
        self.state.lock().answered = upto;
    }

    /// Does not commit the entry until the log says what was decided. False where it may be committed
    /// already, or the decision may have come.
    pub fn hold(&self, hold: Hold) -> bool {
        let mut state = self.state.lock();
        // One of an earlier attempt may come late.
        if state.held.is_some_and(|held| (held.term, held.after) > (hold.term, hold.after))
            || hold.index <= state.answered
        {
            return false;
        }
        let passed = |at: Position| at.term > hold.term || at.index > hold.after;
        if state.settled >= hold.index || state.observed.is_some_and(passed) || state.closed {
            return false;
        }
        state.held = Some(hold);
        true
    }

    /// Everything up to `upto` is committed, and may have to wait for the writer for long. Gives the entries
    /// of which [`ApplyWatchdog::observe`] must be told before more is committed.
    pub fn commit(&self, upto: Position) -> Range<u64> {
        let before = self.state.lock().observed.replace(upto);
        before.map_or(0, |at| at.index) + 1..upto.index + 1
    }

    /// What a committed entry says. `decided`: it takes back the entry with this index, or none where that
    /// is 0.
    pub fn observe(&self, at: Position, decided: Option<u64>) {
        let mut state = self.state.lock();
        if let Some(index) = decided.filter(|index| *index > state.settled && *index < at.index) {
            state.voided.insert(index);
            state.interrupt();
        }
        let ends = |held: &Hold| {
            let decides = decided.is_some_and(|index| index == 0 || index == held.index);
            at.term > held.term || at.index > held.after && decides
        };
        if state.held.as_ref().is_some_and(ends) {
            state.held = None;
        }
        self.changed.notify_all();
    }

    /// Everything up to `upto` is part of a copy of the database that takes the place of this one.
    pub fn replaced(&self, upto: Option<Position>) {
        let mut state = self.state.lock();
        state.held = None;
        state.observed = upto.max(state.observed);
        self.changed.notify_all();
    }

    /// The writer makes another database ready, outside of a transaction, until this is said with none: `cancel` ends it
    /// where nobody waits for it any longer.
    pub fn replaces(&self, cancel: Option<Cancel>) {
        self.state.lock().replacing = cancel;
    }

    /// Ends once more what is taken back: a batch goes on with its next statement when one is interrupted.
    pub fn repeat_interrupt(&self) {
        self.state.lock().interrupt();
    }

    /// Nothing will be heard any more.
    pub fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_all();
    }

    /// Nobody waits any longer for the transaction that is open: it is not committed, and applied when the
    /// node is opened again. To be called until it has ended.
    pub fn abandon(&self) {
        let mut state = self.state.lock();
        state.abandoned = true;
        if let Some(replacing) = &state.replacing {
            replacing.close();
        }
        if let Some(open) = &state.open {
            open.interrupt.interrupt();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    const HOLD: Hold = Hold { index: 6, term: 2, after: 9 };

    fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    /// With a transaction for the entries 5 to 7.
    fn open() -> (Arc<ApplyWatchdog>, Connection) {
        // Or statements in this process have no bound on memory.
        crate::runtime::allocator::install();
        let (watchdog, conn) =
            (Arc::<ApplyWatchdog>::default(), Connection::open_in_memory().unwrap());
        assert!(watchdog.begin(&conn, 5..=7).is_empty());
        (watchdog, conn)
    }

    /// What becomes of the transaction once `observe` has been heard, and not before.
    fn decided(
        watchdog: &Arc<ApplyWatchdog>,
        observe: impl FnOnce(&ApplyWatchdog),
    ) -> Result<bool> {
        let waiting = std::thread::spawn({
            let watchdog = watchdog.clone();
            move || watchdog.may_commit()
        });
        std::thread::sleep(Duration::from_millis(20));
        assert!(!waiting.is_finished());
        observe(watchdog);
        waiting.join().unwrap()
    }

    #[test]
    fn what_is_held_waits_for_the_decision() {
        for (entry, decision, commits) in [
            (at(2, 10), Some(6), false),
            (at(2, 10), Some(0), true),
            // The next leader has not heard of a decision, so there was none.
            (at(3, 10), None, true),
        ] {
            let (watchdog, _conn) = open();
            assert!(watchdog.hold(HOLD));
            // A decision of before, one about another entry, and an entry after it.
            assert_eq!(watchdog.commit(at(2, 10)), 1..11);
            watchdog.observe(at(2, 9), Some(0));
            watchdog.observe(at(2, 10), Some(3));
            watchdog.observe(at(2, 10), None);
            assert_eq!(decided(&watchdog, |b| b.observe(entry, decision)).unwrap(), commits);
        }
        let (watchdog, _conn) = open();
        assert!(watchdog.hold(HOLD));
        assert_eq!(decided(&watchdog, ApplyWatchdog::close).unwrap_err().code(), "CLOSED");
    }

    #[test]
    fn nothing_is_promised_that_may_be_broken_already() {
        let (watchdog, _conn) = open();
        assert!(!watchdog.hold(Hold { index: 4, ..HOLD }), "it is committed");
        assert_eq!(watchdog.commit(at(2, 10)), 1..11);
        assert!(!watchdog.hold(HOLD), "the decision may be among what was committed");
        assert!(watchdog.hold(Hold { after: 12, ..HOLD }));
        assert_eq!(watchdog.commit(at(3, 14)), 11..15);
        watchdog.observe(at(3, 13), None);
        assert!(!watchdog.hold(Hold { after: 15, ..HOLD }), "a leader of before");
        assert!(watchdog.may_commit().unwrap());
        assert!(!watchdog.hold(Hold { term: 3, after: 15, index: 7 }), "it is being committed");
        assert!(watchdog.hold(Hold { term: 3, after: 15, index: 8 }));
    }

    #[test]
    fn what_was_taken_back_before_its_turn_is_told_when_that_comes() {
        let (watchdog, conn) = open();
        watchdog.observe(at(2, 12), Some(9));
        assert!(watchdog.may_commit().unwrap());
        assert_eq!(watchdog.begin(&conn, 8..=11), BTreeSet::from([9]));
        assert!(watchdog.may_commit().unwrap(), "the writer knows it");
        assert!(watchdog.begin(&conn, 12..=12).is_empty());
    }

    #[test]
    fn a_statement_of_what_is_taken_back_ends() {
        let (watchdog, conn) = open();
        let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
        let observed = std::thread::spawn({
            let watchdog = watchdog.clone();
            move || {
                std::thread::sleep(Duration::from_millis(20));
                watchdog.observe(at(2, 10), Some(7));
                // It may not have begun.
                while !watchdog.state.lock().closed {
                    watchdog.repeat_interrupt();
                }
            }
        });
        let ended = conn.query_row(endless, [], |_| Ok(())).unwrap_err();
        assert_eq!(ended.sqlite_error_code(), Some(rusqlite::ErrorCode::OperationInterrupted));
        assert_eq!(watchdog.rolled_back(), RolledBack::Voided);
        assert_eq!(watchdog.rolled_back(), RolledBack::ByItself);
        watchdog.close();
        observed.join().unwrap();
        assert_eq!(watchdog.begin(&conn, 5..=7), BTreeSet::from([7]));
        watchdog.abandon();
        assert_eq!(watchdog.may_commit().unwrap_err().code(), "CLOSED");
        assert_eq!(watchdog.rolled_back(), RolledBack::Abandoned);
    }
}
