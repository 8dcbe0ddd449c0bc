//! [`Watch`]: the public handle of a live query.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::Stream;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::Mutex;

use super::dispatcher::LazyDispatcher;
use super::query::{LiveQuery, is_statement_error, until};
use crate::backend::Backend;

type Next = Boxed<'static, Result<Option<Rows>>>;

/// A live query, from [`Database::watch`](crate::Database::watch). Dropping it closes it.
///
/// It is also a [`Stream`] of results. The stream continues after an error of the statement (`Sql`,
/// `Forbidden`, `BUSY_RESULT_TOO_LARGE`), and ends after any other.
pub struct Watch {
    /// `None` once closed.
    query: Mutex<Option<Arc<tokio::sync::Mutex<LiveQuery>>>>,
    closed: Cancel,
    /// Cancelled when this is closed, or when the node closes or fails.
    cancel: Cancel,
    /// The unfinished call of the [`Stream`].
    pending: Mutex<Option<Next>>,
}

impl Watch {
    pub(crate) fn open<'a>(
        node: &'a Backend,
        dispatcher: &'a LazyDispatcher,
        statement: Statement,
    ) -> Boxed<'a, Result<Watch>> {
        boxed(async move {
            let query = LiveQuery::open(node, dispatcher, statement).await?;
            let closed = Cancel::new();
            let cancel = Cancel::child([&closed, &query.dispatcher.stopped]);
            let query = Mutex::new(Some(Arc::new(tokio::sync::Mutex::new(query))));
            Ok(Watch { query, closed, cancel, pending: Mutex::new(None) })
        })
    }

    /// Returns the current result as soon as it differs from the previous one; the first call does
    /// not wait for a change. Returns `None` after `timeout`, if there is one, or [`Watch::close`].
    ///
    /// `timeout` limits only the waiting. A query that has started may finish within the node's own
    /// timeout, so a slow query can be polled. Cancel safe; concurrent callers get different
    /// results.
    ///
    /// # Errors
    /// The error of the statement if it now fails, for example because its table was dropped.
    /// Such an error is reported once, and the next call waits for a different outcome. `Timeout`
    /// if the query exceeded the node's timeout; the next call runs it again. `Closed` if the node
    /// was closed, or the error that stopped it.
    pub async fn next(&self, timeout: Option<Duration>) -> Result<Option<Rows>> {
        // An abandoned poll of the stream may hold the query's lock.
        *self.pending.lock() = None;
        self.begin_next(timeout).await
    }

    /// Ends the live query from any thread. Pending and later calls of [`Watch::next`] return
    /// `None`. Idempotent.
    pub fn close(&self) {
        self.closed.cancel();
        *self.query.lock() = None;
    }

    /// Whether [`Watch::close`] was called, or the [`Stream`] has ended.
    pub fn is_closed(&self) -> bool {
        self.closed.ended()
    }

    fn begin_next(&self, timeout: Option<Duration>) -> Next {
        let deadline = timeout.map(|timeout| env::now() + timeout.min(env::FOREVER));
        let query = self.query.lock().clone();
        let closed = self.closed.clone();
        let cancel = self.cancel.clone();
        boxed(async move {
            let Some(query) = query else { return Ok(None) };
            let work = async {
                let Some(mut query) = until(deadline, query.lock()).await else { return Ok(None) };
                query.next(deadline).await
            };
            let result = cancel.unless(work).await;
            if closed.ended() { Ok(None) } else { result }
        })
    }
}

impl Stream for Watch {
    type Item = Result<Rows>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut pending = self.pending.lock();
        let result = ready!(pending.get_or_insert_with(|| self.begin_next(None)).as_mut().poll(cx));
        *pending = None;
        if result.as_ref().is_err_and(|error| !is_statement_error(error)) {
            self.close();
        }
        Poll::Ready(result.transpose())
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("closed", &self.is_closed()).finish_non_exhaustive()
    }
}
