//! [`ApplyWatchdog`]: lets the cluster void a command that stalls it.
//!
//! The step budget does not cover all of SQLite's work. If a command runs far longer than its
//! budget implies, the leader commits an entry that voids it. No node may have applied the command
//! by then, so each member first **holds** the entry: it keeps running it, but does not commit
//! until the log shows the leader's decision or an entry of a later term.
//!
//! A restarted member forgets its hold. If it commits the entry and later applies a decision to
//! void it, it reports damage and is repaired.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::{Condvar, Mutex};
use rusqlite::{Connection, InterruptHandle};

use crate::state::meta::Position;

/// A leader's request not to commit an entry until it has decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hold {
    /// The log index of the held entry.
    pub index: u64,
    /// The term of the leader.
    pub term: u64,
    /// The leader's last log index. The decision comes after it.
    pub after: u64,
}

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
    /// A lagging member may be asked again before it has seen an earlier decision.
    held: Vec<Hold>,
    /// Entries up to this index may have been applied and acknowledged before a restart.
    answered: u64,
    /// Voided entries that the writer has not seen yet.
    voided: BTreeSet<u64>,
    /// The last entry that this node knows to be committed.
    observed: Option<Position>,
    closed: bool,
    abandoned: bool,
    /// Cancels the assembly of a replacement database, if one is in progress.
    replacing: Option<Cancel>,
}

/// The reason for a rollback.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RolledBack {
    /// The watchdog was not involved.
    Normally,
    /// One of its entries was voided, so its error may come from the interrupt.
    Voided,
    /// The node is closing.
    Abandoned,
}

/// The open transaction.
struct Open {
    entries: RangeInclusive<u64>,
    interrupt: InterruptHandle,
}

impl State {
    /// Whether an entry of the open transaction was voided since it began.
    fn is_voided(&self) -> bool {
        let Some(open) = &self.open else { return false };
        self.voided.range(open.entries.clone()).next().is_some()
    }

    fn is_held(&self) -> bool {
        let Some(open) = &self.open else { return false };
        self.held.iter().any(|held| open.entries.contains(&held.index))
    }

    fn interrupt(&self) {
        if let Some(open) = self.open.as_ref().filter(|_| self.is_voided()) {
            open.interrupt.interrupt();
        }
    }
}

impl ApplyWatchdog {
    /// Registers the writer's transaction for `entries`, and returns those already voided.
    pub fn begin(&self, conn: &Connection, entries: RangeInclusive<u64>) -> BTreeSet<u64> {
        let mut state = self.state.lock();
        state.settled = state.settled.max(entries.start().saturating_sub(1));
        let mut voided = state.voided.split_off(entries.start());
        state.voided = voided.split_off(&(entries.end() + 1));
        state.open = Some(Open { entries, interrupt: conn.get_interrupt_handle() });
        voided
    }

    /// Waits until no entry of the open transaction is held. Returns false if one was voided, in
    /// which case the transaction must be rolled back.
    ///
    /// # Errors
    /// `Closed` if the node closes before a decision, or the transaction was abandoned.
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

    /// Records the rollback of the open transaction and returns its reason.
    pub(crate) fn rolled_back(&self) -> RolledBack {
        let mut state = self.state.lock();
        let voided = state.is_voided();
        state.open = None;
        match voided {
            _ if state.abandoned => RolledBack::Abandoned,
            true => RolledBack::Voided,
            false => RolledBack::Normally,
        }
    }

    /// Records that nothing after `applied` was committed, even if its commit was allowed.
    pub(crate) fn stopped_at(&self, applied: u64) {
        let mut state = self.state.lock();
        (state.open, state.settled) = (None, applied);
    }

    /// Treats entries up to `upto` as possibly applied, since a power cut may have rewound the
    /// database.
    pub fn assume_applied(&self, upto: u64) {
        self.state.lock().answered = upto;
    }

    /// The index that was passed to [`ApplyWatchdog::assume_applied`].
    pub fn assumed_applied(&self) -> u64 {
        self.state.lock().answered
    }

    /// Blocks the entry's commit until the log shows the leader's decision. Returns false if the
    /// entry or the decision may already be committed.
    pub fn hold(&self, hold: Hold) -> bool {
        let mut state = self.state.lock();
        // A request from an earlier attempt may arrive late.
        if state.held.iter().any(|held| (held.term, held.after) > (hold.term, hold.after))
            || hold.index <= state.answered
        {
            return false;
        }
        let passed = |at: Position| at.term > hold.term || at.index > hold.after;
        if state.settled >= hold.index || state.observed.is_some_and(passed) || state.closed {
            return false;
        }
        state.held.push(hold);
        true
    }

    /// Records that Raft committed up to `upto`, possibly far ahead of the writer. Returns the
    /// entries to pass to [`ApplyWatchdog::observe`] before the next call.
    pub fn commit(&self, upto: Position) -> Range<u64> {
        let before = self.state.lock().observed.replace(upto);
        before.map_or(0, |at| at.index) + 1..upto.index + 1
    }

    /// Processes a committed entry. `decided` is the index that it voids, or 0 for a decision to
    /// void nothing.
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
        state.held.retain(|held| !ends(held));
        self.changed.notify_all();
    }

    /// A snapshot up to `upto` replaces the database.
    pub fn replaced(&self, upto: Option<Position>) {
        let mut state = self.state.lock();
        state.held.clear();
        state.observed = upto.max(state.observed);
        self.changed.notify_all();
    }

    /// Sets or clears the means to cancel the assembly of a replacement database.
    pub fn replaces(&self, cancel: Option<Cancel>) {
        self.state.lock().replacing = cancel;
    }

    /// Interrupts a voided transaction again, since a batch continues with its next statement.
    pub fn repeat_interrupt(&self) {
        self.state.lock().interrupt();
    }

    /// Whether the node is closing.
    pub fn is_closed(&self) -> bool {
        let state = self.state.lock();
        state.closed || state.abandoned
    }

    /// No more entries will arrive.
    pub fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_all();
    }

    /// Aborts the open transaction, which is applied after the next start. Call it repeatedly until
    /// the transaction ends.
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

    /// A watchdog with an open transaction for entries 5 to 7.
    fn open() -> (Arc<ApplyWatchdog>, Connection) {
        // Otherwise statements in this process would have no memory limit.
        crate::runtime::allocator::install();
        let (watchdog, conn) =
            (Arc::<ApplyWatchdog>::default(), Connection::open_in_memory().unwrap());
        assert!(watchdog.begin(&conn, 5..=7).is_empty());
        (watchdog, conn)
    }

    /// Checks that `may_commit` blocks until `observe` runs, and returns its result.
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
    fn a_held_entry_waits_for_the_decision() {
        for (entry, decision, commits) in [
            (at(2, 10), Some(6), false),
            (at(2, 10), Some(0), true),
            // The next leader's log has no decision, so none was committed.
            (at(3, 10), None, true),
        ] {
            let (watchdog, _conn) = open();
            assert!(watchdog.hold(HOLD));
            // An earlier decision, a decision about another entry, and an ordinary entry.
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
    fn a_possibly_committed_entry_is_not_held() {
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
    fn an_entry_voided_early_is_reported_at_begin() {
        let (watchdog, conn) = open();
        watchdog.observe(at(2, 12), Some(9));
        assert!(watchdog.may_commit().unwrap());
        assert_eq!(watchdog.begin(&conn, 8..=11), BTreeSet::from([9]));
        assert!(watchdog.may_commit().unwrap(), "the writer knows it");
        assert!(watchdog.begin(&conn, 12..=12).is_empty());
    }

    #[test]
    fn voiding_interrupts_the_statement() {
        let (watchdog, conn) = open();
        let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
        let observed = std::thread::spawn({
            let watchdog = watchdog.clone();
            move || {
                std::thread::sleep(Duration::from_millis(20));
                watchdog.observe(at(2, 10), Some(7));
                // The statement may not have started yet.
                while !watchdog.state.lock().closed {
                    watchdog.repeat_interrupt();
                }
            }
        });
        let ended = conn.query_row(endless, [], |_| Ok(())).unwrap_err();
        assert_eq!(ended.sqlite_error_code(), Some(rusqlite::ErrorCode::OperationInterrupted));
        assert_eq!(watchdog.rolled_back(), RolledBack::Voided);
        assert_eq!(watchdog.rolled_back(), RolledBack::Normally);
        watchdog.close();
        observed.join().unwrap();
        assert_eq!(watchdog.begin(&conn, 5..=7), BTreeSet::from([7]));
        watchdog.abandon();
        assert_eq!(watchdog.may_commit().unwrap_err().code(), "CLOSED");
        assert_eq!(watchdog.rolled_back(), RolledBack::Abandoned);
    }
}
