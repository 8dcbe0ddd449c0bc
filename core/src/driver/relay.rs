//! [`CallbackRelay`]: runs user-defined functions on the thread that waits for their statement.
//!
//! SQLite invokes callbacks on one of the node's threads, but Python and JavaScript must run them
//! on the caller's. Callbacks are identified by number, so Rust hides no object from a garbage
//! collector.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use quorumlite_sqlite::callbacks::{Action, Aggregate, Authorization, Callbacks};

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
type CallSender = Arc<Mutex<Sender<Option<Call>>>>;

/// Delivers a session's callback invocations to the driver's thread.
pub struct CallbackRelay {
    sender: CallSender,
    receiver: Mutex<Receiver<Option<Call>>>,
    reply: Mutex<Option<SyncSender<Result<Value>>>>,
}

impl CallbackRelay {
    /// Creates a relay and the [`Callbacks`] that call it, from `(kind, name, count)` triples.
    ///
    /// | kind | count | reply |
    /// |---|---|---|
    /// | `function`, `deterministic` | arguments; -1 for any | the result |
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
        let sender = Arc::new(Mutex::new(sender));
        let mut all = Callbacks::default();
        for (callback, (kind, name, count)) in (0..).zip(definitions) {
            let proxy = Proxy { sender: sender.clone(), callback, group: 0 };
            all = proxy.register(all, &kind, name, count)?;
        }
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

/// Represents one callback, or one group of an aggregate, on SQLite's thread.
#[derive(Clone)]
struct Proxy {
    sender: CallSender,
    callback: u32,
    group: u32,
}

impl Proxy {
    fn register(self, all: Callbacks, kind: &str, name: String, count: i64) -> Result<Callbacks> {
        let (arity, window) = (u8::try_from(count).ok(), kind.starts_with("window"));
        Ok(match kind {
            "function" | "deterministic" => {
                all.function(name, arity, kind != "function", move |row| self.call("call", row))
            }
            "aggregate" | "window" => all.aggregate(name, arity, window, move || self.start()),
            "fold" | "window_fold" => all.fold(name, arity, window, move || self.start()),
            "collation" => all.collation(name, move |a, b| {
                Ok(self.call("call", vec![a.into(), b.into()])?.as_i64().cmp(&Some(0)))
            }),
            "authorizer" => all.authorizer(move |action| self.authorize(action)),
            "progress" => {
                let every = u32::try_from(count).ok().and_then(NonZeroU32::new);
                all.progress(every.unwrap_or(NonZeroU32::MAX), move || {
                    matches!(self.call("call", Vec::new()), Ok(Value::Integer(0)))
                })
            }
            _ => return Err(Error::config("CONFIG_DRIVER", format!("no callback kind {kind}"))),
        })
    }

    fn call(&self, method: &'static str, arguments: Vec<Value>) -> Result<Value> {
        let ((reply, replies), alive) = (sync_channel(1), Arc::new(()));
        let (reply, waiting) = (Some(reply), Arc::downgrade(&alive));
        let Proxy { callback, group, .. } = *self;
        // Check under the lock, so that a cancelled statement sends nothing after `clear`.
        let sender = self.sender.lock();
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

    fn authorize(&self, action: &Action<'_>) -> Authorization {
        let names = action.names.into_iter().chain([action.database, action.on_behalf_of]);
        let mut arguments = vec![Value::Integer(action.code.into())];
        arguments.extend(names.map(|name| name.map_or(Value::Null, Value::from)));
        match self.call("call", arguments) {
            Ok(Value::Integer(0)) => Authorization::Allow,
            Ok(Value::Integer(2)) => Authorization::Ignore,
            _ => Authorization::Deny,
        }
    }

    fn start(&self) -> Result<Box<dyn Aggregate>> {
        static GROUPS: AtomicU32 = AtomicU32::new(0);
        let proxy = Proxy { group: GROUPS.fetch_add(1, Ordering::Relaxed), ..self.clone() };
        proxy.call("start", Vec::new())?;
        Ok(Box::new(proxy))
    }
}

impl Aggregate for Proxy {
    fn step(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.call("step", arguments).map(drop)
    }

    fn finalize(&mut self) -> Result<Value> {
        self.call("finalize", Vec::new())
    }

    fn inverse(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.call("inverse", arguments).map(drop)
    }

    fn value(&mut self) -> Result<Value> {
        self.call("value", Vec::new())
    }
}
