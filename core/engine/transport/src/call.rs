//! [`PendingCall`] and [`CallError`]: requests in flight and how they fail.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::sync::Mutex;
use tokio::sync::oneshot;

/// Why a call has no answer. The variants differ in whether the request may have been executed.
#[derive(Debug, Clone)]
pub enum CallError {
    /// Not executed: the peer is unreachable, refused us, or is another node than expected.
    NotSent(Error),
    /// Sent, then the connection broke: may have been executed.
    Lost(Error),
    /// Sent, no answer in time: may have been executed, now or later.
    TimedOut(Error),
    /// The error returned by the peer's handler.
    Remote(Error),
}

impl CallError {
    /// Converts to the underlying error.
    pub fn into_error(self) -> Error {
        match self {
            CallError::NotSent(e)
            | CallError::Lost(e)
            | CallError::TimedOut(e)
            | CallError::Remote(e) => e,
        }
    }

    /// The underlying error.
    pub fn error(&self) -> &Error {
        match self {
            CallError::NotSent(e)
            | CallError::Lost(e)
            | CallError::TimedOut(e)
            | CallError::Remote(e) => e,
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error().fmt(f)
    }
}

impl std::error::Error for CallError {}

/// The result of a call.
pub(super) type Response = Result<Bytes, CallError>;

/// The pending calls of one connection.
#[derive(Default)]
pub(super) struct Calls(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    next_id: u64,
    answers: HashMap<u64, oneshot::Sender<Response>>,
    /// See [`Calls::waiting_since`].
    since: Option<Instant>,
    /// Set once; no call can register afterwards.
    closed: Option<Error>,
}

impl Calls {
    /// Allocates a request ID and a receiver for its response. Fails if the connection is closed.
    pub(super) fn register(&self) -> Result<(u64, oneshot::Receiver<Response>), Error> {
        let mut waiting = self.0.lock();
        if let Some(error) = &waiting.closed {
            return Err(error.clone());
        }
        let id = waiting.next_id;
        waiting.next_id += 1;
        waiting.since.get_or_insert_with(env::now);
        let (sender, receiver) = oneshot::channel();
        waiting.answers.insert(id, sender);
        Ok((id, receiver))
    }

    /// Delivers a response. The caller may have stopped waiting.
    pub(super) fn answer(&self, id: u64, answer: Response) {
        let mut waiting = self.0.lock();
        let is_newest = id.wrapping_add(1) == waiting.next_id;
        waiting.since = waiting.since.filter(|_| !is_newest).map(|_| env::now());
        let sender = waiting.answers.remove(&id);
        drop(waiting);
        if let Some(sender) = sender {
            let _ = sender.send(answer);
        }
    }

    /// Since when no response has arrived, if the newest request has none. Its caller may have
    /// given up.
    pub(super) fn waiting_since(&self) -> Option<Instant> {
        self.0.lock().since
    }

    /// Stops waiting for `id`.
    pub(super) fn forget(&self, id: u64) {
        self.0.lock().answers.remove(&id);
    }

    /// Rejects new calls. Pending ones, which may be unsent, wait until [`Calls::fail_all`].
    pub(super) fn close(&self, error: Error) {
        self.0.lock().closed.get_or_insert(error);
    }

    /// Ends every waiting call as lost. Call after [`Calls::close`].
    pub(super) fn fail_all(&self) {
        let (answers, error) = {
            let mut waiting = self.0.lock();
            let error = waiting.closed.get_or_insert_with(Error::closed).clone();
            (std::mem::take(&mut waiting.answers), error)
        };
        for sender in answers.into_values() {
            let _ = sender.send(Err(CallError::Lost(error.clone())));
        }
    }

    /// Why the connection is closed, if it is.
    pub(super) fn closed(&self) -> Option<Error> {
        self.0.lock().closed.clone()
    }
}

/// A queued or sent request. Dropping it discards the response but does not cancel the request.
pub struct PendingCall {
    id: u64,
    calls: Arc<Calls>,
    answer: oneshot::Receiver<Response>,
    address: Arc<str>,
    deadline: Instant,
}

impl PendingCall {
    pub(super) fn new(
        id: u64,
        calls: Arc<Calls>,
        answer: oneshot::Receiver<Response>,
        address: Arc<str>,
        deadline: Instant,
    ) -> Self {
        PendingCall { id, calls, answer, address, deadline }
    }

    /// The response.
    ///
    /// # Errors
    /// [`CallError`]; `TimedOut` once the timeout given to the call has passed since its start.
    pub async fn wait(mut self) -> Result<Bytes, CallError> {
        match env::timeout_at(self.deadline, &mut self.answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(CallError::Lost(Error::new(
                ErrorCode::PeerUnreachable,
                format!("the connection to {} was closed; try again", self.address),
            ))),
            Err(_) => Err(CallError::TimedOut(Error::new(
                ErrorCode::PeerTimeout,
                format!(
                    "{} did not respond in time; the request may still be executed",
                    self.address
                ),
            ))),
        }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.calls.forget(self.id);
    }
}
