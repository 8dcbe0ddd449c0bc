//! [`ForwardedReads`]: tracks reads running for other nodes, so that they can be cancelled.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::sync::Mutex;

/// The number of cancellations kept that overtook their reads on another connection.
const MAX_EARLY_CANCELS: usize = 1024;

/// The running reads of other nodes, by the number that their sender gave them.
#[derive(Default)]
pub(crate) struct ForwardedReads {
    closing: Cancel,
    reads: Mutex<Reads>,
}

#[derive(Default)]
struct Reads {
    running: HashMap<u64, Cancel>,
    /// The oldest first.
    early: VecDeque<u64>,
}

/// Ends a read that is dropped before its answer.
pub(super) struct Registered {
    all: Arc<ForwardedReads>,
    read: u64,
    cancel: Cancel,
}

impl ForwardedReads {
    /// Registers a read. ID 0 cannot be cancelled remotely.
    pub(super) fn begin(self: &Arc<Self>, read: u64) -> (Cancel, Registered) {
        let cancel = Cancel::child([&self.closing]);
        if read != 0 {
            let mut reads = self.reads.lock();
            reads.running.insert(read, cancel.clone());
            let early = reads.early.contains(&read);
            drop(reads);
            if early {
                cancel.cancel();
            }
        }
        (cancel.clone(), Registered { all: self.clone(), read, cancel })
    }

    /// Cancels a read that is running or has not arrived yet.
    pub(crate) fn cancel(&self, read: u64) {
        let mut reads = self.reads.lock();
        let running = reads.running.get(&read).cloned();
        if running.is_none() && read != 0 {
            if reads.early.len() >= MAX_EARLY_CANCELS {
                reads.early.pop_front();
            }
            reads.early.push_back(read);
        }
        drop(reads);
        if let Some(cancel) = running {
            cancel.cancel();
        }
    }

    /// Cancels all current and future reads.
    pub(crate) fn close(&self) {
        self.closing.close();
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        let mut reads = self.all.reads.lock();
        // A retry on a new connection may already have replaced this read.
        if reads.running.get(&self.read).is_some_and(|running| running.is(&self.cancel)) {
            reads.running.remove(&self.read);
        }
        drop(reads);
        self.cancel.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancellation_may_come_before_its_read() {
        let all = Arc::new(ForwardedReads::default());
        all.cancel(7);
        let (late, _late) = all.begin(7);
        assert!(late.is_cancelled());
        let (other, registered) = all.begin(8);
        assert!(!other.is_cancelled());
        all.cancel(8);
        assert!(other.is_cancelled());
        drop(registered);
        assert_eq!(all.reads.lock().running.len(), 1);
        // Only the newest cancellations are kept.
        for read in 100..100 + 2 * MAX_EARLY_CANCELS as u64 {
            all.cancel(read);
        }
        assert!(all.reads.lock().early.len() <= MAX_EARLY_CANCELS);
        assert!(all.begin(99 + 2 * MAX_EARLY_CANCELS as u64).0.is_cancelled());
    }

    #[test]
    fn a_retried_read_can_be_cancelled() {
        let all = Arc::new(ForwardedReads::default());
        let (first, first_registered) = all.begin(7);
        let (second, _second) = all.begin(7);
        drop(first_registered);
        assert!(first.is_cancelled() && !second.is_cancelled());
        all.cancel(7);
        assert!(second.is_cancelled());
        let (unnamed, _unnamed) = all.begin(0);
        all.cancel(0);
        assert!(!unnamed.is_cancelled());
        all.close();
        assert_eq!(unnamed.reason().unwrap().code().as_str(), "CLOSED");
    }
}
