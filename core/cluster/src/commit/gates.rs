//! [`Gates`]: makes the leader's applied state equal to the end of its log, for what a decision needs.
//!
//! An entry that changes a [`Subject`] holds its gate exclusively until it is applied or its term is
//! over. A decision that only depends on the subject shares the gate for as long.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use quorumlite_base::env::InjectedBug;
use quorumlite_base::sync::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

/// A part of the replicated state. Gates are entered in this order, which rules out deadlocks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    /// Its pages, keys and outbox writes, and the numbers of its feeds' records.
    Database(String),
    /// Which of its request IDs may still commit. Each ID belongs to one database otherwise.
    Client(u128),
    /// Its existence and its acknowledged position.
    Feed(String),
    /// Its holder.
    Lock(String),
    Token(String),
}

/// Whether each subject is changed.
pub(crate) type Subjects = BTreeMap<Subject, bool>;

#[derive(Default)]
pub(crate) struct Gates(Mutex<BTreeMap<Subject, Weak<RwLock<()>>>>);

/// Leaves the gates when it is dropped.
#[derive(Default)]
pub(crate) struct Entered(Vec<OwnedRwLockReadGuard<()>>, Vec<OwnedRwLockWriteGuard<()>>);

impl Gates {
    /// The caller may hold only the gate of a database, and must then not name one.
    pub(crate) async fn enter(
        &self,
        subjects: impl IntoIterator<Item = (Subject, bool)>,
    ) -> Entered {
        let mut entered = Entered::default();
        for (subject, changes) in Subjects::from_iter(subjects) {
            let is_ignored =
                InjectedBug::IgnoreGates.is_active() && !matches!(subject, Subject::Database(_));
            match (self.gate(subject), changes && !is_ignored) {
                (gate, true) => entered.1.push(gate.write_owned().await),
                (gate, false) => entered.0.push(gate.read_owned().await),
            }
        }
        entered
    }

    fn gate(&self, subject: Subject) -> Arc<RwLock<()>> {
        let mut all = self.0.lock();
        all.get(&subject).and_then(Weak::upgrade).unwrap_or_else(|| {
            if all.len().is_power_of_two() {
                all.retain(|_, gate| gate.strong_count() > 0);
            }
            let gate = Arc::default();
            all.insert(subject, Arc::downgrade(&gate));
            gate
        })
    }
}
