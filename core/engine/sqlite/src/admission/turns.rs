//! [`Turns`]: lets only a few transactions of each database wait for its write lock on a thread.
//!
//! SQLite can wait for the lock only by blocking. So the others wait here, without a connection,
//! and a **turn** lasts from the end of that wait until the transaction has the lock. A turn grants
//! nothing: the order of the lock itself is the node's.

use quorumlite_base::error::Result;

use super::queue::{Deadline, Patience, Permit, Queue};
use crate::per_database::PerDatabase;

/// Enough that the node always has a next holder, and so keeps its lease for a whole time slice.
const TURNS: usize = 4;

/// Transactions that are already open have a queue of their own. They have their descriptors, for
/// which those in the other queue may be waiting with all its turns.
#[derive(Default)]
pub struct Turns {
    new: PerDatabase<Queue>,
    open: PerDatabase<Queue>,
}

/// The right to wait for the write lock on a thread.
pub struct Turn {
    permit: Permit,
    patience: Patience,
}

impl Turns {
    /// Returns `None` if no transaction has got the lock for as long as `patience` allows.
    pub async fn wait(&self, database: &str, is_open: bool, patience: Patience) -> Option<Turn> {
        let queues = if is_open { &self.open } else { &self.new };
        let permit = queues.get(database, || Queue::new(TURNS)).acquire(1, patience).await?;
        Some(Turn { permit, patience })
    }

    /// The number of transactions that wait for a turn.
    pub fn waiters(&self) -> usize {
        let queues = self.new.all().into_iter().chain(self.open.all());
        queues.map(|queue| queue.waiters()).sum()
    }
}

impl Turn {
    /// Until when to wait for the lock.
    pub fn deadline(&self) -> Deadline {
        self.permit.deadline(self.patience)
    }

    /// Awaits the `admission` to a later queue, which does not count as a wait for the lock.
    pub async fn while_waiting<T>(&self, admission: impl Future<Output = Result<T>>) -> Result<T> {
        self.permit.while_waiting(admission).await
    }

    /// Ends the turn of a transaction that has got the lock.
    pub fn finish(self) {
        self.permit.record_move();
    }
}
