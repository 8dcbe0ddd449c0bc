//! [`WriteFailures`]: the errors of enqueued writes that nobody has waited for, which `flush` and
//! `close` report instead.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorumlite_base::error::{Effect, Error, Result};
use quorumlite_base::sync::Mutex;

/// How many failures of a database can still be withdrawn by waiting for them. Older ones are only
/// counted, so that a program that never flushes needs bounded memory.
const RECENT: usize = 16_384;

/// Counts the callers that have got a write's outcome, or are waiting for it.
#[derive(Clone, Default)]
pub(super) struct Waiters(Arc<AtomicUsize>);

/// One waiting caller. It stops counting if it is dropped, as when the wait is cancelled.
pub(super) struct Waiter<'a>(&'a Waiters);

impl Waiters {
    pub(super) fn enter(&self) -> Waiter<'_> {
        self.0.fetch_add(1, Ordering::AcqRel);
        Waiter(self)
    }

    fn is_empty(&self) -> bool {
        self.0.load(Ordering::Acquire) == 0
    }
}

impl Waiter<'_> {
    /// The caller has got the outcome, and counts from now on.
    pub(super) fn finish(self) {
        std::mem::forget(self);
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The failures of one handle's queues, by database.
#[derive(Default)]
pub(super) struct WriteFailures(Mutex<BTreeMap<String, Failures>>);

#[derive(Default)]
struct Failures {
    older: Report,
    recent: VecDeque<(Error, Waiters)>,
}

/// Failures that have no waiter.
#[derive(Default)]
struct Report {
    first: Option<Error>,
    count: usize,
    maybe_applied: bool,
}

impl WriteFailures {
    pub(super) fn add(&self, database: &str, error: Error, waiters: Waiters) {
        let mut all = self.0.lock();
        let failures = all.entry(database.to_owned()).or_default();
        failures.recent.push_back((error, waiters));
        let excess = failures.recent.len().saturating_sub(RECENT);
        failures.older.extend(failures.recent.drain(..excess));
    }

    /// Fails, once, if writes to `database` have failed without a waiter.
    pub(super) fn report(&self, database: &str) -> Result<()> {
        let failures = self.0.lock().remove(database);
        failures.map_or(Ok(()), |failures| failures.into_report().into_result())
    }

    /// As [`WriteFailures::report`], for all databases.
    pub(super) fn report_all(&self) -> Result<()> {
        let mut all = Report::default();
        for failures in std::mem::take(&mut *self.0.lock()).into_values() {
            let report = failures.into_report();
            all.first = all.first.or(report.first);
            all.count += report.count;
            all.maybe_applied |= report.maybe_applied;
        }
        all.into_result()
    }
}

impl Failures {
    fn into_report(mut self) -> Report {
        self.older.extend(self.recent);
        self.older
    }
}

impl Report {
    fn extend(&mut self, failures: impl IntoIterator<Item = (Error, Waiters)>) {
        for (error, _) in failures.into_iter().filter(|(_, waiters)| waiters.is_empty()) {
            self.count += 1;
            self.maybe_applied |= error.maybe_applied();
            self.first.get_or_insert(error);
        }
    }

    fn into_result(self) -> Result<()> {
        let Some(first) = self.first else { return Ok(()) };
        let error = match self.count {
            1 => first.context("an enqueued write has failed"),
            count => first.context(format_args!("{count} enqueued writes have failed; the first")),
        };
        // Repeating the call that reports them would succeed, and would write nothing.
        let error = error.with_retryable(false);
        Err(if self.maybe_applied { error.with_effect(Effect::Unknown) } else { error })
    }
}
