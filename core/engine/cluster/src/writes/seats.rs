//! [`Seats`]: lets a synchronous caller run its single write on its own thread.
//!
//! Each database has one **seat**, which is a [`Queue`] for one job and without a thread. The caller
//! acts as its [`Worker`], so the write gets the same lookups and the same receipt. Nobody else
//! waits in that queue, because the caller may pause to run a signal handler.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio_util::task::TaskTracker;

use super::queue::{Job, Queue, WATCH_INTERVAL};
use super::worker::Worker;
use crate::databases::Databases;
use crate::replica::Replica;

pub(super) struct Seats {
    replica: Arc<Replica>,
    databases: Arc<Databases>,
    /// By database. A seat lasts for as long as it is used, so that its writes share one watch.
    seats: Mutex<BTreeMap<String, Seat>>,
}

struct Seat {
    queue: Arc<Queue>,
    is_taken: bool,
}

/// Frees a seat, also after a panic.
struct Taken<'a> {
    seats: &'a Seats,
    queue: Arc<Queue>,
}

impl Seats {
    pub(super) fn new(replica: &Arc<Replica>, databases: &Arc<Databases>) -> Arc<Seats> {
        let replica = replica.clone();
        let databases = databases.clone();
        Arc::new(Seats { replica, databases, seats: Mutex::default() })
    }

    /// Runs `job` on this thread, which waits for its commit until `deadline`. Returns the job, which
    /// has had no effect then, if the seat or the lock is taken, or it could not be finished at once.
    pub(super) fn run(
        self: &Arc<Self>,
        database: &str,
        job: Job,
        deadline: Instant,
        threads: &TaskTracker,
        closing: &Cancel,
    ) -> Option<Job> {
        if !self.databases.write_locks.locks.is_free(database) {
            return Some(job);
        }
        let Some(Taken { queue, .. }) = &self.take(database) else { return Some(job) };
        let _running = threads.token();
        queue.push(job);
        let cancel = Cancel::child([closing]);
        Worker::new(&self.replica, &self.databases, threads, queue, 0, cancel)
            .run_briefly(deadline);
        queue.pop()
    }

    fn take(self: &Arc<Self>, database: &str) -> Option<Taken<'_>> {
        let mut seats = self.seats.lock();
        if !seats.contains_key(database) {
            let queue = Arc::new(Queue::new(database));
            self.replica.runtime.spawn(self.clone().watch(queue.clone()));
            seats.insert(database.to_owned(), Seat { queue, is_taken: false });
        }
        let seat = seats.get_mut(database).filter(|seat| !seat.is_taken)?;
        seat.is_taken = true;
        Some(Taken { seats: self, queue: seat.queue.clone() })
    }

    /// Takes the lock from a caller that is stuck in its write, and removes a seat that is idle.
    async fn watch(self: Arc<Self>, queue: Arc<Queue>) {
        loop {
            env::sleep(WATCH_INTERVAL).await;
            let stuck = queue.abandon_stuck();
            if let Some((thread, _)) = stuck {
                self.databases.write_locks.locks.revoke(&queue.name, thread);
            }
            let mut seats = self.seats.lock();
            let is_taken = seats.get(&queue.name).is_some_and(|seat| seat.is_taken);
            if stuck.is_some() || !is_taken && !queue.stays_active() {
                seats.remove(&queue.name);
                return;
            }
        }
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        // Only a panic leaves the job here.
        drop(self.queue.pop());
        let mut seats = self.seats.seats.lock();
        let seat = seats.get_mut(&self.queue.name);
        if let Some(seat) = seat.filter(|seat| Arc::ptr_eq(&seat.queue, &self.queue)) {
            seat.is_taken = false;
        }
    }
}
