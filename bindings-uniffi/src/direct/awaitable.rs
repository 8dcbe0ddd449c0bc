//! Swift's calls that suspend. Each is an object that the caller awaits through UniFFI.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, Notify};
use tokio::task::{AbortHandle, JoinHandle};

use crate::error::NativeError;
use crate::operation::Result;
use crate::runtime::runtime;
use crate::sql::{Call, SqlCall, SqlReply};
use crate::targets::Target;

/// How long a task that makes brief calls in a loop may keep its thread from other tasks.
const TURN: Duration = Duration::from_millis(4);

/// A call that runs in a task of its own.
#[derive(uniffi::Object)]
pub struct AwaitableCall {
    task: Mutex<JoinHandle<Result<SqlReply>>>,
    reply: parking_lot::Mutex<Option<Result<SqlReply>>>,
    cancelled: Notify,
    stop: Option<AbortHandle>,
}

pub(super) enum Started {
    Finished(SqlReply),
    Waiting(Arc<AwaitableCall>),
}

/// Runs `call` on this thread, and continues it in a task if it has to wait.
pub(super) fn start(key: u64, call: SqlCall) -> Result<Started> {
    let target = Target::find(key)?;
    let mut call = Call::new(target.clone(), call);
    if !has_had_its_turn()
        && let Some(reply) = call.try_finish()?
    {
        return Ok(Started::Finished(reply));
    }
    // A write outlives its cancelled caller, which may have had the last reference.
    let node = target.keep_node_open();
    let Call { work, is_stoppable } = call;
    let task = runtime()?.spawn(async move {
        let _node = node;
        work.await
    });
    let call = AwaitableCall {
        stop: is_stoppable.then(|| task.abort_handle()),
        task: task.into(),
        reply: None.into(),
        cancelled: Notify::new(),
    };
    Ok(Started::Waiting(Arc::new(call)))
}

/// Whether this thread's caller must suspend. It reads the clock at every 256th call.
fn has_had_its_turn() -> bool {
    thread_local! {
        static CALLS: Cell<u8> = const { Cell::new(0) };
        static TURN_BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    CALLS.set(CALLS.get().wrapping_add(1));
    if CALLS.get() != 0 || TURN_BEGAN.get().is_some_and(|began| began.elapsed() < TURN) {
        return false;
    }
    TURN_BEGAN.set(Some(Instant::now()));
    true
}

impl AwaitableCall {
    /// The reply, after `finished` has returned true. UniFFI would copy it three times.
    pub(super) fn take_reply(&self) -> Result<SqlReply> {
        self.reply.lock().take().ok_or_else(NativeError::invalid_request)?
    }
}

#[uniffi::export]
impl AwaitableCall {
    /// Returns true when the call has finished, or false at once after `cancel`. Call it once.
    pub async fn finished(&self) -> bool {
        let mut task = self.task.lock().await;
        let outcome = tokio::select! {
            biased;
            () = self.cancelled.notified() => return false,
            outcome = &mut *task => outcome,
        };
        if outcome.as_ref().is_err_and(tokio::task::JoinError::is_cancelled) {
            return false;
        }
        *self.reply.lock() = Some(outcome.unwrap_or_else(|_| Err(NativeError::panic())));
        true
    }

    /// Ends the wait, and stops the call if it is stoppable.
    pub fn cancel(&self) {
        self.cancelled.notify_one();
        if let Some(task) = &self.stop {
            task.abort();
        }
    }
}
