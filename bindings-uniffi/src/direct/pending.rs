//! Direct calls that suspend. One JVM thread collects their replies, so the runtime's threads
//! never enter the JVM for them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Condvar, Mutex};
use tokio::task::AbortHandle;

use super::DirectReply;
use crate::error::NativeError;
use crate::operation::Result;
use crate::runtime::runtime;
use crate::sql::Call;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);
/// The calls that can be cancelled.
static RUNNING: Mutex<BTreeMap<u64, AbortHandle>> = Mutex::new(BTreeMap::new());
static COMPLETED: Mutex<VecDeque<(u64, Result<DirectReply>)>> = Mutex::new(VecDeque::new());
static HAS_COMPLETED: Condvar = Condvar::new();

/// Reports exactly one reply, even if its task panics or is cancelled.
struct Completion {
    id: u64,
    reply: Option<Result<DirectReply>>,
}

impl Completion {
    fn send(mut self, reply: Result<DirectReply>) {
        self.reply = Some(reply);
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        RUNNING.lock().remove(&self.id);
        let reply = self.reply.take().unwrap_or_else(|| Err(NativeError::panic()));
        COMPLETED.lock().push_back((self.id, reply));
        HAS_COMPLETED.notify_one();
    }
}

/// Returns `Finished` if `call` needs no waiting. Otherwise it returns `Pending`, and
/// [`take_completed`] delivers the reply.
pub(super) fn start(mut call: Call) -> Result<DirectReply> {
    if let Some(reply) = call.try_finish()? {
        return Ok(DirectReply::Finished { reply });
    }
    let runtime = runtime()?;
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let completion = Completion { id, reply: None };
    let Call { work, is_stoppable } = call;
    // Locked first, because the task removes its entry.
    let mut running = RUNNING.lock();
    let task = runtime.spawn(async move {
        completion.send(work.await.map(|reply| DirectReply::Finished { reply }));
    });
    if is_stoppable {
        running.insert(id, task.abort_handle());
    }
    Ok(DirectReply::Pending { id })
}

/// Drops the work of a call, unless it has completed. The caller ignores its reply.
pub(super) fn cancel(id: u64) {
    let task = RUNNING.lock().remove(&id);
    if let Some(task) = task {
        task.abort();
    }
}

/// Blocks until a call completes, and returns its ID. The reply is taken separately, so that the
/// JVM knows which call to fail if it has no memory for it.
pub(super) fn next_completed() -> u64 {
    let mut completed = COMPLETED.lock();
    loop {
        match completed.front() {
            Some((id, _)) => return *id,
            None => HAS_COMPLETED.wait(&mut completed),
        }
    }
}

/// The reply of the call that [`next_completed`] returned.
pub(super) fn take_completed() -> Result<DirectReply> {
    COMPLETED.lock().pop_front().ok_or_else(NativeError::invalid_request)?.1
}
