//! Makes live queries wait while their device sends a backlog of pending writes.
//!
//! Each commit outdates the view, and a read then has all remaining writes run again, under the lock
//! that the sender needs. That costs about as much as sending them, and seldom changes a result. A
//! write that the application adds ends the wait, because its user is looking for it.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Result;
use tokio::sync::watch;

use super::PendingWrites;
use super::changes::Changes;

/// The longest wait, for each pending write. It is many times what running one again takes, so that
/// most of the time is left to the sender even on a slow network.
const WAIT_PER_WRITE: Duration = Duration::from_millis(2);

impl PendingWrites {
    /// Delays a reader of `database` that has seen the outbox's version `seen`. Returns false if it
    /// had nothing to wait for.
    pub(crate) async fn wait_for_backlog(
        self: &Arc<Self>,
        database: &str,
        seen: u64,
    ) -> Result<bool> {
        let Some(uplink) = &self.replica.uplink else { return Ok(false) };
        if !self.replica.is_connected() || !self.changes.borrow().has_seen_backlog(database, seen) {
            return Ok(false);
        }
        let name = database.to_owned();
        let writes = self.with_state(move |_, state| Ok(state.store.pending_of(&name).count()));
        let writes = writes.await?;
        let mut states = uplink.state.subscribe();
        let offline = async { _ = states.wait_for(|state| state.connection.is_none()).await };
        wait(self.changes.subscribe(), database, seen, writes, offline).await;
        Ok(true)
    }
}

/// Returns when the `writes` have been sent or their time is over, when another is added, or when
/// the device is `offline`.
async fn wait(
    mut changes: watch::Receiver<Changes>,
    database: &str,
    seen: u64,
    writes: usize,
    offline: impl Future<Output = ()>,
) {
    let limit = WAIT_PER_WRITE.saturating_mul(writes.try_into().unwrap_or(u32::MAX));
    tokio::select! {
        biased;
        _ = changes.wait_for(|changes| !changes.has_seen_backlog(database, seen)) => {}
        () = offline => {}
        () = env::sleep(limit) => {}
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    const SEEN: u64 = 1;
    /// Their time does not end during a test.
    const MANY: usize = 10_000_000;

    fn backlog() -> watch::Sender<Changes> {
        let mut changes = Changes::default();
        changes.add("jobs", &[], SEEN);
        watch::Sender::new(changes)
    }

    #[tokio::test]
    async fn only_the_last_answer_or_a_new_write_ends_the_wait() {
        let ends: [fn(&mut Changes); 2] =
            [|changes| changes.remove("jobs", false, 4), |changes| changes.add("jobs", &[], 4)];
        for end in ends {
            let changes = backlog();
            let mut waiting = pin!(wait(changes.subscribe(), "jobs", SEEN, MANY, pending()));
            changes.send_modify(|changes| changes.remove("jobs", true, 2));
            changes.send_modify(|changes| changes.add("other", &[], 3));
            assert!(waiting.as_mut().now_or_never().is_none());
            changes.send_modify(end);
            assert!(waiting.now_or_never().is_some());
        }
    }

    #[tokio::test]
    async fn nobody_waits_offline_or_for_another_database() {
        let changes = backlog();
        let offline = wait(changes.subscribe(), "jobs", SEEN, MANY, ready(()));
        assert!(offline.now_or_never().is_some());
        let other = wait(changes.subscribe(), "other", SEEN, MANY, pending());
        assert!(other.now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_backlog_that_is_not_sent_ends_the_wait_by_its_time() {
        let changes = backlog();
        let began = env::now();
        wait(changes.subscribe(), "jobs", SEEN, 5, pending()).await;
        assert!(env::since(began) >= 5 * WAIT_PER_WRITE);
    }
}
