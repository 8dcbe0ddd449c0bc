//! [`CallbackRelay`]: runs user-defined functions on the thread that waits for their statement.
//!
//! SQLite invokes callbacks on one of the node's threads, but Python and JavaScript must run them
//! on the caller's. Callbacks are identified by number, so Rust hides no object from a garbage
//! collector.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use quorumlite_sqlite::callbacks::Callbacks;

use crate::protocol::{CallbackChannel, proxies};

/// Both sides spin this long before sleeping: waking a thread takes longer than a typical call.
const SPIN: Duration = Duration::from_micros(50);
/// How often a sleeping side checks for cancellation.
const POLL: Duration = Duration::from_millis(50);

/// One invocation of a callback. Answer it with [`CallbackRelay::reply`].
#[derive(Debug)]
pub struct Call {
    /// The callback's index in the list given to [`CallbackRelay::new`].
    pub callback: u32,
    /// `call`; for an aggregate, `start`, `step`, `inverse`, `value` or `finalize`.
    pub method: &'static str,
    /// Identifies an aggregate's group of rows.
    pub group: u32,
    /// The arguments, in SQLite's order.
    pub arguments: Vec<Value>,
    reply: Option<SyncSender<Result<Value>>>,
    /// Dangles once the statement has stopped waiting.
    waiting: Weak<()>,
}

/// Sending `None` only wakes the receiver.
type CallSender = Mutex<Sender<Option<Call>>>;

/// Delivers a session's callback invocations to the driver's thread.
pub struct CallbackRelay {
    sender: Arc<CallSender>,
    receiver: Mutex<Receiver<Option<Call>>>,
    reply: Mutex<Option<SyncSender<Result<Value>>>>,
}

impl CallbackRelay {
    /// Creates a relay and the [`Callbacks`] that call it, from `(kind, name, count)` triples.
    ///
    /// | kind | count | reply |
    /// |---|---|---|
    /// | `function`, `deterministic`, `read_function` (refused in writes) | arguments; -1 for any | the result |
    /// | `aggregate`, `window` | likewise | the result, for `value` and `finalize` |
    /// | `fold`, `window_fold` (also called for empty groups) | likewise | likewise |
    /// | `collation` | unused | an integer whose sign is the order |
    /// | `authorizer` | unused | `SQLITE_OK`, `SQLITE_DENY` or `SQLITE_IGNORE` |
    /// | `progress` | instructions between calls | 0 to continue |
    ///
    /// # Errors
    /// `Config` (`CONFIG_DRIVER`) for an unknown kind.
    pub fn new(definitions: Vec<(String, String, i64)>) -> Result<(Self, Callbacks)> {
        let (sender, receiver) = channel();
        let sender: Arc<CallSender> = Arc::new(Mutex::new(sender));
        let all = proxies(definitions, sender.clone())?;
        Ok((CallbackRelay { sender, receiver: Mutex::new(receiver), reply: Mutex::default() }, all))
    }

    /// Blocks for up to 50 ms. Returns `None` on timeout or when woken.
    pub fn next_call(&self) -> Option<Call> {
        let call = receive(&self.receiver.lock()).ok()?;
        let mut call = call.filter(|call| call.waiting.strong_count() > 0)?;
        *self.reply.lock() = call.reply.take();
        Some(call)
    }

    /// Answers the last call, unless its statement has ended. An error fails the statement.
    pub fn reply(&self, result: Result<Value>) {
        if let Some(reply) = self.reply.lock().take() {
            _ = reply.send(result);
        }
    }

    /// Returns a function that wakes [`CallbackRelay::next_call`], for when the statement ends.
    pub fn waker(&self) -> impl FnOnce() + Send + use<> {
        let sender = self.sender.clone();
        move || _ = sender.lock().send(None)
    }

    /// Discards the calls left by a cancelled statement. Use it before starting the next one.
    pub fn clear(&self) {
        let _no_new_calls = self.sender.lock();
        self.receiver.lock().try_iter().for_each(drop);
    }
}

fn receive<T>(from: &Receiver<T>) -> Result<T, RecvTimeoutError> {
    let started = env::now();
    while env::since(started) < SPIN {
        match from.try_recv() {
            Ok(received) => return Ok(received),
            Err(_) => std::hint::spin_loop(),
        }
    }
    from.recv_timeout(POLL)
}

impl CallbackChannel for CallSender {
    fn invoke(
        &self,
        callback: u32,
        method: &'static str,
        group: u32,
        arguments: Vec<Value>,
    ) -> Result<Value> {
        let ((reply, replies), alive) = (sync_channel(1), Arc::new(()));
        let (reply, waiting) = (Some(reply), Arc::downgrade(&alive));
        // Check under the lock, so that a cancelled statement sends nothing after `clear`.
        let sender = self.lock();
        if !Callbacks::should_stop() {
            _ = sender.send(Some(Call { callback, method, group, arguments, reply, waiting }));
        }
        drop(sender);
        while !Callbacks::should_stop() {
            match receive(&replies) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Err(Callbacks::failure("interrupted"))
    }
}
