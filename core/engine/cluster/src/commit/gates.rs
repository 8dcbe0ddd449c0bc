//! [`Gates`]: makes the leader's applied state equal to the end of its log, for what a decision
//! needs.
//!
//! An entry that changes a [`Subject`] holds its gate exclusively until it is applied or its term
//! is over. A decision that only depends on the subject shares the gate for as long.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::sync::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

/// A part of the replicated state. Gates are entered in this order, which rules out deadlocks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    /// Its pages, keys and outbox writes, and the numbers of its own feeds' records.
    Database(String),
    /// Which shared feeds exist. Every commit depends on that, whatever its database.
    SharedFeeds,
    /// The ends of all shared feeds. A commit that adds all its records at once shares this gate,
    /// because those need no particular place. One that stages records does not.
    SharedRecords,
    /// Which of its request IDs may still commit. Each ID belongs to one database otherwise.
    Client(u128),
    /// Its existence and its acknowledged position.
    Feed(String),
    /// Its holder.
    Lock(String),
    Token(String),
    /// When the devices were last seen.
    Sightings,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The caller depends on the subject.
    Shared,
    /// The caller changes it.
    Exclusive,
}

pub(crate) type Subjects = BTreeMap<Subject, Mode>;

/// Gates that nobody uses are kept for the next decision, until there are this many in all.
const KEPT_GATES: usize = 64;

#[derive(Default)]
pub(crate) struct Gates(Mutex<BTreeMap<Subject, Arc<RwLock<()>>>>);

/// Leaves the gates when it is dropped.
#[derive(Default)]
pub(crate) struct Entered {
    shared: Vec<OwnedRwLockReadGuard<()>>,
    exclusive: Vec<OwnedRwLockWriteGuard<()>>,
}

impl Gates {
    /// The caller may hold only gates that come before all of `subjects`.
    pub(crate) async fn enter(&self, subjects: Subjects) -> Entered {
        let mut entered = Entered::default();
        for (subject, mode) in subjects {
            let is_ignored =
                InjectedBug::IgnoreGates.is_active() && !matches!(subject, Subject::Database(_));
            let gate = self.gate(subject);
            if mode == Mode::Exclusive && !is_ignored {
                entered.exclusive.push(gate.write_owned().await);
            } else {
                entered.shared.push(gate.read_owned().await);
            }
        }
        entered
    }

    fn gate(&self, subject: Subject) -> Arc<RwLock<()>> {
        let mut all = self.0.lock();
        if let Some(gate) = all.get(&subject) {
            return gate.clone();
        }
        if all.len() >= KEPT_GATES && all.len().is_power_of_two() {
            all.retain(|_, gate| Arc::strong_count(gate) > 1);
        }
        all.entry(subject).or_default().clone()
    }
}

/// The gates for a change of all `subjects`.
pub(crate) fn exclusive(subjects: impl IntoIterator<Item = Subject>) -> Subjects {
    let mut all = Subjects::new();
    for subject in subjects {
        all.insert(subject, Mode::Exclusive);
    }
    all
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn unused_gates_are_forgotten_and_a_held_one_is_not() {
        let gates = Gates::default();
        let _held = gates.enter(exclusive([Subject::Sightings])).await;
        for client in 0..1000 {
            gates.enter(exclusive([Subject::Client(client)])).await;
        }
        assert!(gates.0.lock().len() <= KEPT_GATES);
        let again = tokio::task::unconstrained(gates.enter(exclusive([Subject::Sightings])));
        assert!(again.now_or_never().is_none());
    }
}
