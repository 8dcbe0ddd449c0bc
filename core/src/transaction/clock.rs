//! [`Clock`]: how long a transaction has been open, and how long it has been idle.

use std::time::Instant;

use quorumlite_base::env;
use tokio::task::AbortHandle;

pub(super) struct Clock {
    pub(super) began: Option<Instant>,
    /// How many statements run, with the streams that are open.
    pub(super) running: usize,
    /// Since when there is none.
    pub(super) idle_since: Instant,
    pub(super) watch: Option<AbortHandle>,
    pub(super) is_stopped: bool,
}

impl Clock {
    pub(super) fn new() -> Clock {
        Clock { began: None, running: 0, idle_since: env::now(), watch: None, is_stopped: false }
    }

    /// The transaction is over.
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
        if let Some(watch) = self.watch.take() {
            watch.abort();
        }
    }
}
