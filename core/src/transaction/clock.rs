//! [`Clock`]: how long a transaction has been open, and how long it has been idle.

use std::time::Instant;

use quorumlite_base::env;
use tokio::task::AbortHandle;

pub(super) struct Clock {
    pub(super) began: Option<Instant>,
    /// The number of running statements and open streams.
    pub(super) running: usize,
    /// When the last of them ended.
    pub(super) idle_since: Instant,
    pub(super) watch: Option<AbortHandle>,
    pub(super) is_stopped: bool,
    /// It belongs to another process, and holds the write lock or waits for it.
    pub(super) is_client_writer: bool,
}

impl Clock {
    pub(super) fn new() -> Clock {
        Clock {
            began: None,
            running: 0,
            idle_since: env::now(),
            watch: None,
            is_stopped: false,
            is_client_writer: false,
        }
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
        if let Some(watch) = self.watch.take() {
            watch.abort();
        }
    }
}
