//! [`Invocations`]: calls a client's callbacks over its main connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use quorumlite_cluster::consensus::codec::{value_from_proto, value_to_proto};
use quorumlite_sqlite::callbacks::Callbacks;

use crate::protocol::{
    Callback, CallbackChannel, CallbackResult, CallbackSet, Outbox, Reply, frame, proxies, reply,
};

/// How often SQLite's thread checks whether its statement was cancelled or has timed out.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The invocations for whose results SQLite's threads wait.
pub(super) struct Invocations {
    outbox: Arc<Outbox>,
    next_id: AtomicU64,
    waiting: Mutex<HashMap<u64, SyncSender<Result<Value>>>>,
}

impl Invocations {
    pub(super) fn new(outbox: Arc<Outbox>) -> Arc<Invocations> {
        Arc::new(Invocations { outbox, next_id: AtomicU64::new(1), waiting: Mutex::default() })
    }

    pub(super) fn proxies(self: &Arc<Self>, set: CallbackSet) -> Result<Callbacks> {
        let channel = Arc::new(SetChannel { invocations: self.clone(), set: set.id });
        proxies(set.definitions.into_iter().map(|d| (d.kind, d.name, d.count)), channel)
    }

    /// Passes a result to its statement, unless that has ended.
    pub(super) fn complete(&self, result: CallbackResult) {
        let Some(waiter) = self.waiting.lock().remove(&result.invocation) else { return };
        let _ = waiter.send(match result.error {
            Some(error) => Err(error.into()),
            None => Ok(value_from_proto(result.value.unwrap_or_default())),
        });
    }

    /// Fails the current invocations. Close the outbox first, which fails all later ones.
    pub(super) fn interrupt_all(&self) {
        self.waiting.lock().clear();
    }
}

/// The channel to one [`CallbackSet`].
struct SetChannel {
    invocations: Arc<Invocations>,
    set: u64,
}

impl SetChannel {
    fn send(&self, method: &str, callback: Callback) -> bool {
        let callback = Callback { set: self.set, method: method.to_owned(), ..callback };
        self.invocations.outbox.send(frame(&Reply::from(reply::Body::Callback(callback))))
    }
}

impl CallbackChannel for SetChannel {
    fn invoke(
        &self,
        callback: u32,
        method: &'static str,
        group: u32,
        arguments: Vec<Value>,
    ) -> Result<Value> {
        let Invocations { next_id, waiting, .. } = &*self.invocations;
        let invocation = next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = sync_channel(1);
        waiting.lock().insert(invocation, sender);
        let arguments = arguments.iter().map(value_to_proto).collect();
        let message = Callback { invocation, callback, group, arguments, ..Callback::default() };
        if !Callbacks::should_stop() && self.send(method, message) {
            loop {
                match receiver.recv_timeout(CHECK_INTERVAL) {
                    Ok(result) => return result,
                    Err(RecvTimeoutError::Timeout) if !Callbacks::should_stop() => {}
                    Err(_) => break,
                }
            }
            self.send("cancel", Callback { invocation, ..Callback::default() });
        }
        waiting.lock().remove(&invocation);
        Err(Callbacks::failure("interrupted"))
    }

    fn abandon(&self, group: u32) {
        self.send("abandon", Callback { group, ..Callback::default() });
    }
}
