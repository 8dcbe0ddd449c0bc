//! [`Inbox`]: holds a subscription's next item until Python takes it.
//!
//! Python can cancel an operation after it has finished, which discards its outcome. The operation
//! therefore only waits, and a separate synchronous call takes the item.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use pyo3::prelude::*;

use crate::errors::to_py;
use crate::lock::lock;

/// At most one item or error.
pub(crate) struct Inbox<T> {
    /// Held while waiting for an item, so that concurrent callers cannot overwrite one.
    filling: tokio::sync::Mutex<()>,
    item: Mutex<Option<quorumlite::Result<T>>>,
}

impl<T> Inbox<T> {
    pub(crate) fn new() -> Self {
        Inbox { filling: tokio::sync::Mutex::new(()), item: Mutex::new(None) }
    }

    /// Calls `next` with the remaining time if the inbox is empty. Returns whether it is now full.
    pub(crate) async fn fill<F>(
        &self,
        timeout: Option<Duration>,
        next: impl FnOnce(Option<Duration>) -> F,
    ) -> bool
    where
        F: Future<Output = quorumlite::Result<Option<T>>>,
    {
        let started = Instant::now();
        let filling = tokio::time::timeout(timeout.unwrap_or(Duration::MAX), self.filling.lock());
        let Ok(_filling) = filling.await else { return false };
        if lock(&self.item).is_some() {
            return true;
        }
        let remaining = timeout.map(|timeout| timeout.saturating_sub(started.elapsed()));
        let Some(item) = next(remaining).await.transpose() else { return false };
        *lock(&self.item) = Some(item);
        true
    }

    /// Empties the inbox. The item of a closed subscription is discarded.
    pub(crate) fn take(&self, py: Python<'_>, is_closed: bool) -> PyResult<Option<T>> {
        let item = lock(&self.item).take();
        item.filter(|_| !is_closed).transpose().map_err(|e| to_py(py, e))
    }
}
