//! [`Relay`]: brings the calls of a session's callbacks from SQLite's thread to the one that waits for the statement.
//!
//! So Python code runs where `sqlite3` would run it, and never with frames of ours or of SQLite below it (`calls.rs`). Callbacks
//! are known here by their numbers: no object of Python's is hidden from its garbage collector.

use std::num::NonZeroU32;
use std::sync::atomic::{self, AtomicU64};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorumlite::{Action, Aggregate, Authorization, Callbacks, Result, Value};

use crate::convert;
use crate::lock::lock;
use crate::operation::Operation;
use crate::rows::tuple_of;
use crate::transaction::Own;

/// Calls come row after row, and to wake a thread takes longer than most of them: so long each side stays awake.
const AWAKE: Duration = Duration::from_micros(50);
/// How often each side looks whether it is to go on waiting.
const SLICE: Duration = Duration::from_millis(50);

struct Request {
    callee: u64,
    /// Of an aggregate: its method, and the group of rows.
    method: (&'static str, u64),
    arguments: Vec<Value>,
    reply: SyncSender<Result<Value>>,
    /// Gone when nobody waits for the reply.
    waits: Weak<()>,
}

/// What `Relay.take` gives: the number of the callback, method, group and arguments.
type Taken<'py> = (u64, &'static str, u64, Bound<'py, PyTuple>);

/// Kind, name, the number of arguments or of instructions, and the number of the callback.
pub(crate) type Definition = (String, String, i64, u64);

struct Ends {
    /// None only wakes.
    send: Sender<Option<Request>>,
    receive: Mutex<Receiver<Option<Request>>>,
    reply: Mutex<Option<SyncSender<Result<Value>>>>,
}

/// Hands the calls of callbacks to the thread that waits for their statement.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct Relay(Own<Ends>);

impl Relay {
    /// One with the callbacks that call it.
    pub(crate) fn new(definitions: Vec<Definition>) -> (Relay, Callbacks) {
        let (send, receive) = channel();
        let add = |all, (kind, name, count, number): Definition| {
            Callee { number, send: send.clone() }.add_to(all, &kind, name, count)
        };
        let callbacks = definitions.into_iter().fold(Callbacks::default(), add);
        let ends = Ends { send, receive: Mutex::new(receive), reply: Mutex::default() };
        (Relay(Own::new(ends)), callbacks)
    }

    fn reply(&self, py: Python<'_>, result: Result<Value>) -> PyResult<()> {
        let (_call, ends) = self.0.begin(py)?;
        if let Some(reply) = lock(&ends.reply).take() {
            // Its statement may have ended meanwhile.
            _ = reply.send(result);
        }
        Ok(())
    }
}

#[pymethods]
impl Relay {
    /// Has `take` return when `operation` is done.
    fn watch(&self, py: Python<'_>, operation: &Operation) -> PyResult<()> {
        let send = self.0.begin(py)?.1.send.clone();
        operation.when_done(move || _ = send.send(None));
        Ok(())
    }

    /// Waits a moment for the next call.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<Option<Taken<'py>>> {
        let (call, ends) = self.0.begin(py)?;
        let request = match call.without_gil(py, || receive(&lock(&ends.receive))) {
            Ok(Some(request)) if request.waits.strong_count() > 0 => request,
            _ => return self.0.process().runtime().map(|_| None).map_err(|f| f.into_py(py)),
        };
        *lock(&ends.reply) = Some(request.reply);
        let (method, group) = request.method;
        Ok(Some((request.callee, method, group, tuple_of(py, &request.arguments)?)))
    }

    /// Gives the result of the call that was taken last.
    fn answer(&self, py: Python<'_>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let _call = self.0.begin(py)?;
        self.reply(py, Ok(convert::result(value)?))
    }

    /// Lets it fail.
    fn fail(&self, py: Python<'_>, message: String) -> PyResult<()> {
        self.reply(py, Err(Callbacks::failure(message)))
    }
}

fn receive<T>(from: &Receiver<T>) -> Result<T, RecvTimeoutError> {
    let begun = Instant::now();
    while begun.elapsed() < AWAKE {
        match from.try_recv() {
            Ok(received) => return Ok(received),
            Err(_) => std::hint::spin_loop(),
        }
    }
    from.recv_timeout(SLICE)
}

/// One callback, as SQLite's thread has it.
#[derive(Clone)]
struct Callee {
    number: u64,
    send: Sender<Option<Request>>,
}

impl Callee {
    fn add_to(self, all: Callbacks, kind: &str, name: String, count: i64) -> Callbacks {
        let arity = u8::try_from(count).ok();
        match kind {
            "function" | "deterministic" => {
                all.function(name, arity, kind == "deterministic", move |row| {
                    self.call(("", 0), row)
                })
            }
            "aggregate" | "window" => {
                all.aggregate(name, arity, kind == "window", move || self.begin())
            }
            "collation" => all.collation(name, move |a, b| {
                Ok(self.call(("", 0), vec![a.into(), b.into()])?.as_i64().cmp(&Some(0)))
            }),
            "authorizer" => all.authorizer(move |action| self.authorize(action)),
            _ => {
                let every = u32::try_from(count).ok().and_then(NonZeroU32::new);
                all.progress(every.unwrap_or(NonZeroU32::MAX), move || {
                    self.number_for(Vec::new()) == Some(0)
                })
            }
        }
    }

    fn call(&self, method: (&'static str, u64), arguments: Vec<Value>) -> Result<Value> {
        let ((reply, replied), waiting) = (sync_channel(1), Arc::new(()));
        let waits = Arc::downgrade(&waiting);
        if !Callbacks::must_end() {
            // Where nobody takes it, its reply goes with it.
            _ = self.send.send(Some(Request {
                callee: self.number,
                method,
                arguments,
                reply,
                waits,
            }));
        }
        while !Callbacks::must_end() {
            match receive(&replied) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Err(Callbacks::failure("interrupted"))
    }

    fn number_for(&self, arguments: Vec<Value>) -> Option<i64> {
        self.call(("", 0), arguments).ok()?.as_i64()
    }

    fn authorize(&self, action: &Action<'_>) -> Authorization {
        let names = action.names.into_iter().chain([action.database, action.on_behalf_of]);
        let names = names.map(|name| name.map_or(Value::Null, Value::from));
        match self
            .number_for([Value::Integer(action.code.into())].into_iter().chain(names).collect())
        {
            Some(0) => Authorization::Allow,
            Some(2) => Authorization::Ignore,
            _ => Authorization::Deny,
        }
    }

    fn begin(&self) -> Result<Box<dyn Aggregate>> {
        static GROUPS: AtomicU64 = AtomicU64::new(0);
        let group = GROUPS.fetch_add(1, atomic::Ordering::Relaxed);
        self.call(("__init__", group), Vec::new())?;
        Ok(Box::new(Group(self.clone(), group)))
    }
}

struct Group(Callee, u64);

impl Aggregate for Group {
    fn step(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.0.call(("step", self.1), arguments).map(drop)
    }

    fn finalize(&mut self) -> Result<Value> {
        self.0.call(("finalize", self.1), Vec::new())
    }

    fn inverse(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.0.call(("inverse", self.1), arguments).map(drop)
    }

    fn value(&mut self) -> Result<Value> {
        self.0.call(("value", self.1), Vec::new())
    }
}

/// Hands an exception that nobody can catch to `sys.unraisablehook`.
#[pyfunction]
pub(crate) fn unraisable(py: Python<'_>, error: Bound<'_, PyAny>, culprit: &Bound<'_, PyAny>) {
    if let Ok(_call) = crate::calls::Call::begin(crate::process::Process::current()) {
        PyErr::from_value(error).write_unraisable(py, Some(culprit));
    }
}
