//! Swift's way to a [`Call`]: one synchronous function, and an asynchronous one only if it waits.

#![allow(missing_docs, reason = "each variant describes its fields")]

use std::cell::Cell;
use std::sync::Arc;

use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinHandle};

use crate::error::NativeError;
use crate::operation::Result;
use crate::runtime::runtime;
use crate::sql::{Call, SqlCall, SqlReply};

/// The result of [`start_sql`].
#[derive(uniffi::Enum)]
pub enum StartedSql {
    /// It has run on the caller's thread.
    Finished { reply: SqlReply },
    /// It continues in a task.
    Pending { call: Arc<PendingSql> },
}

/// A call that runs in a task of its own.
#[derive(uniffi::Object)]
pub struct PendingSql {
    task: Mutex<JoinHandle<Result<SqlReply>>>,
    stop: Option<AbortHandle>,
}

/// Starts `call` on the database, transaction or session `key`. Never waits.
///
/// # Errors
/// Those of the call, if it fails at once.
#[uniffi::export]
pub fn start_sql(key: u64, call: SqlCall) -> Result<StartedSql> {
    // Every 256th call suspends, or a task that reads in a loop would keep its thread from others.
    thread_local!(static CALLS: Cell<u8> = const { Cell::new(0) });
    CALLS.set(CALLS.get().wrapping_add(1));
    let mut call = Call::new(key, call)?;
    if CALLS.get() != 0
        && let Some(reply) = call.try_finish()?
    {
        return Ok(StartedSql::Finished { reply });
    }
    let task = runtime()?.spawn(call.work);
    let stop = call.is_stoppable.then(|| task.abort_handle());
    Ok(StartedSql::Pending { call: Arc::new(PendingSql { task: task.into(), stop }) })
}

#[uniffi::export]
impl PendingSql {
    /// Waits for the reply. Call it once, and ignore its result after `cancel`.
    pub async fn reply(&self) -> Result<SqlReply> {
        let mut task = self.task.lock().await;
        (&mut *task).await.map_err(|_| NativeError::panic())?
    }

    /// Stops the call, unless it is a database's write or the end of a transaction.
    pub fn cancel(&self) {
        if let Some(task) = &self.stop {
            task.abort();
        }
    }
}
