//! [`Limits`]: the interruption and the deadline of one blocking call.

use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

use quorumlite::driver::{self, Verb, first_keyword};
use quorumlite::host::Runtime;
use quorumlite::{Cancel, Error, ErrorKind, Result};

/// How long a call waits for another process before it checks its limits again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Limits {
    pub(super) runtime: &'static Runtime,
    pub(super) interrupt: Cancel,
    pub(super) deadline: Option<Instant>,
}

impl Limits {
    /// Runs a read that executes on this thread and checks the token that it is given.
    pub(super) fn read<T>(&self, read: impl FnOnce(Cancel) -> Result<T>) -> Result<T> {
        let Some(deadline) = self.deadline else { return read(self.interrupt.clone()) };
        let timer = Cancel::with_check(move || Instant::now() < deadline);
        let result = read(Cancel::child([&self.interrupt, &timer]));
        result.map_err(|error| if timer.is_cancelled() { timed_out() } else { error })
    }

    /// Drives `work` on this thread until it completes or a limit ends it.
    pub(super) fn wait<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let work = pin!(work);
        self.finish(self.interrupt.unless(async {
            let Some(deadline) = self.deadline else { return work.await };
            tokio::time::timeout_at(deadline.into(), work).await.map_err(|_| timed_out())?
        }))
    }

    /// As [`Limits::wait`] for a statement. One that may commit runs to completion, because its
    /// caller must learn the outcome.
    pub(super) fn wait_unless<T>(
        &self,
        may_commit: bool,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let work = pin!(work);
        if may_commit { self.finish(work) } else { self.wait(work) }
    }

    fn finish<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        self.runtime
            .block_on(poll_fn(|cx| driver::blocking(POLL_INTERVAL, || work.as_mut().poll(cx))))
    }
}

/// Whether `sql` may commit a write or end the open transaction.
pub(super) fn may_commit(sql: &str, in_transaction: bool) -> bool {
    let keyword = first_keyword(sql);
    let is = |word: &str| keyword.eq_ignore_ascii_case(word);
    match in_transaction {
        true => is("COMMIT") || is("END") || is("RELEASE") || is("ROLLBACK"),
        false => is("PRAGMA") || !(is("BEGIN") || Verb::of(sql) == Verb::Read),
    }
}

fn timed_out() -> Error {
    let message = "the statement exceeded its timeout and had no effect; roll back any transaction";
    Error::new(ErrorKind::Timeout, "TIMEOUT", message)
}
