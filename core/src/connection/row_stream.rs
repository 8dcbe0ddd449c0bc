//! [`RowStream`]: rows that are read in chunks.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::Stream;
use futures_util::stream::BoxStream;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Rows;
use quorumlite_base::value::Value;
use tokio::sync::Mutex;

/// The result of [`Database::query_stream`](crate::Database::query_stream); also a [`Stream`] of batches.
/// Concurrent callers get different rows. Dropping it or calling [`RowStream::close`] ends the
/// read.
pub struct RowStream {
    /// The columns, without rows.
    head: Rows,
    cancel: Cancel,
    state: Mutex<State>,
}

struct State {
    /// `None` once the stream has ended.
    source: Option<Source>,
    /// Rows that were read but not yet returned.
    rest: std::vec::IntoIter<Vec<Value>>,
    /// The error that ended the stream, if any.
    error: Option<Error>,
    /// The [`Stream`] has yielded the error. It then ends, so loops that ignore errors terminate.
    error_returned: bool,
}

/// Yields batches that are not empty.
type Source = BoxStream<'static, Result<Rows>>;

impl RowStream {
    /// A stream of the `first` rows, and then of the batches of `source`.
    pub(crate) fn new(first: Rows, source: Source, cancel: &Cancel) -> RowStream {
        let cancel = Cancel::child([cancel]);
        RowStream {
            head: first.like(Vec::new()),
            cancel,
            state: Mutex::new(State {
                source: Some(source),
                rest: first.into_values().into_iter(),
                error: None,
                error_returned: false,
            }),
        }
    }

    /// The names of the columns, in order; a name may occur twice.
    pub fn columns(&self) -> &Arc<[String]> {
        self.head.columns()
    }

    /// As [`Rows::declared_types`].
    pub fn declared_types(&self) -> impl Iterator<Item = Option<&str>> {
        self.head.declared_types()
    }

    /// Returns 1 to `max` rows (0 counts as 1), at most 1,000 or about 1 MiB, or `None` at the end.
    /// An error repeats on later calls, so no caller mistakes it for the end. Cancel safe.
    ///
    /// # Errors
    /// `Timeout` on a timeout (`TIMEOUT`) or cancellation (`CANCELLED`), `Busy` if the snapshot had
    /// to be released (`BUSY_TRANSACTION_TIME`), `Closed`, and SQLite's errors.
    /// Rows that were already returned remain valid.
    pub async fn next_rows(&self, max: usize) -> Result<Option<Rows>> {
        let mut state = self.state.lock().await;
        let mut next = std::future::poll_fn(|cx| state.poll(&self.head, &self.cancel, max, cx));
        tokio::select! {
            biased;
            rows = &mut next => rows.transpose(),
            _ = self.cancel.unless(std::future::pending::<Result<()>>()) => next.await.transpose(),
        }
    }

    /// Like [`RowStream::next_rows`], but returns a whole batch.
    ///
    /// # Errors
    /// As [`RowStream::next_rows`].
    pub async fn next_batch(&self) -> Result<Option<Rows>> {
        self.next_rows(usize::MAX).await
    }

    /// Ends the read from any thread. Pending and later calls fail with `CANCELLED`, unless all
    /// rows were already returned. Idempotent.
    pub fn close(&self) {
        self.cancel.cancel();
        // If the lock is taken, its holder is waiting for rows and sees the cancellation.
        if let Ok(mut state) = self.state.try_lock() {
            state.end(self.cancel.reason());
        }
    }
}

impl State {
    fn poll(
        &mut self,
        head: &Rows,
        cancel: &Cancel,
        max: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Rows>>> {
        if cancel.ended() {
            // Cancellation also discards buffered rows.
            self.end(cancel.reason());
        }
        ready!(self.poll_fill(cx));
        if self.source.is_none() {
            return Poll::Ready(self.error.clone().map(Err));
        }
        let rows = self.rest.by_ref().take(max.clamp(1, 1000)).collect();
        Poll::Ready(Some(Ok(head.like(rows))))
    }

    /// Ready once rows are buffered or the stream has ended.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(source) = &mut self.source else { return Poll::Ready(()) };
        if self.rest.as_slice().is_empty() {
            match ready!(source.as_mut().poll_next(cx)) {
                Some(Ok(rows)) => self.rest = rows.into_values().into_iter(),
                last => self.end(last.and_then(Result::err)),
            }
        }
        Poll::Ready(())
    }

    /// Releases the source and the buffered rows.
    fn end(&mut self, error: Option<Error>) {
        if self.source.take().is_some() {
            self.rest = Vec::new().into_iter();
            self.error = error;
        }
    }
}

impl Stream for RowStream {
    type Item = Result<Rows>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let RowStream { head, cancel, state } = &mut *self;
        let state = state.get_mut();
        if state.error_returned {
            return Poll::Ready(None);
        }
        let next = state.poll(head, cancel, usize::MAX, cx);
        state.error_returned = matches!(next, Poll::Ready(Some(Err(_))));
        next
    }
}

impl fmt::Debug for RowStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowStream").field("columns", self.columns()).finish_non_exhaustive()
    }
}
