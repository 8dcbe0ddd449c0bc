//! [`Relay`]: brings the calls of SQL functions from the thread that runs a statement to the one of JavaScript, which
//! waits for that statement. Functions are known here by their numbers, so no object is hidden from the garbage collector.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::time::{Duration, Instant};

use napi_derive::napi;
use parking_lot::Mutex;
use quorumlite::{Aggregate, Callbacks, Result, TransactionResult, Value};

use crate::operation::Blocked;
use crate::outcome::Failure;
use crate::runtime::runtime;

/// Calls come row after row, and to wake a thread takes longer than most of them: so long each side stays awake.
const AWAKE: Duration = Duration::from_micros(50);
/// How often a statement that waits for an answer looks whether it is to end.
const SLICE: Duration = Duration::from_millis(50);

/// A function, as `ts/blocking/functions.ts` describes it.
#[napi(object, object_to_js = false)]
pub struct Definition {
    pub number: u32,
    pub name: String,
    /// None: any number of arguments.
    pub arity: Option<u8>,
    /// `function`, `aggregate` or `window`.
    pub kind: String,
    pub deterministic: bool,
    /// Its arguments that are INTEGERs become BigInts.
    pub bigint: bool,
}

/// One call of a function.
pub(crate) struct Call {
    pub(crate) number: u32,
    /// `call`, or what is done with a group of rows: `start`, `step`, `inverse`, `value`, `finalize`.
    pub(crate) method: &'static str,
    pub(crate) group: u32,
    pub(crate) arguments: Vec<Value>,
    pub(crate) bigint: bool,
    /// Dropped without an answer, it fails the statement.
    pub(crate) reply: SyncSender<Value>,
}

/// What a running statement has to say.
pub(crate) enum Message {
    Call(Call),
    Ended(Blocked<TransactionResult>),
}

/// See the module's documentation.
#[derive(Clone, Default)]
pub(crate) struct Relay {
    /// To whoever waits for the last statement.
    line: Arc<Mutex<Option<Sender<Message>>>>,
    groups: Arc<AtomicU32>,
}

impl Relay {
    /// Callbacks that call through this.
    pub(crate) fn callbacks(&self, definitions: Vec<Definition>) -> Callbacks {
        definitions.into_iter().fold(Callbacks::default(), |all, d| {
            let callee =
                Callee { relay: self.clone(), number: d.number, bigint: d.bigint, group: 0 };
            match &*d.kind {
                "function" => all.function(d.name, d.arity, d.deterministic, move |arguments| {
                    callee.call("call", arguments)
                }),
                kind => all.fold(d.name, d.arity, kind == "window", move || callee.begin()),
            }
        })
    }

    /// Starts a statement on another thread: this one has to be free to answer.
    pub(crate) fn start(
        &self,
        statement: impl Future<Output = Result<TransactionResult>> + Send + 'static,
    ) -> Result<Receiver<Message>> {
        let (runtime, (send, receive)) = (runtime()?, channel());
        *self.line.lock() = Some(send.clone());
        let running = runtime.spawn(statement);
        runtime.spawn(async move {
            let ended = running.await.map_or(Err(Failure::Panic), |result| Ok(result?));
            _ = send.send(Message::Ended(ended));
        });
        Ok(receive)
    }
}

/// Waits for the next message of a statement, whose own deadline bounds that.
pub(crate) fn next(from: &Receiver<Message>) -> Message {
    let message = soon(from).or_else(|| from.recv().ok());
    message.unwrap_or(Message::Ended(Err(Failure::Panic)))
}

fn soon<T>(from: &Receiver<T>) -> Option<T> {
    let begun = Instant::now();
    while begun.elapsed() < AWAKE {
        if let Ok(received) = from.try_recv() {
            return Some(received);
        }
        std::hint::spin_loop();
    }
    None
}

/// A function as the statement has it; of an aggregate, for one group of rows.
#[derive(Clone)]
struct Callee {
    relay: Relay,
    number: u32,
    bigint: bool,
    group: u32,
}

impl Callee {
    fn begin(&self) -> Result<Box<dyn Aggregate>> {
        let group = self.relay.groups.fetch_add(1, Ordering::Relaxed);
        let callee = Callee { group, ..self.clone() };
        callee.call("start", Vec::new())?;
        Ok(Box::new(callee))
    }

    fn call(&self, method: &'static str, arguments: Vec<Value>) -> Result<Value> {
        let failed = || Callbacks::failure("a function of the application has failed");
        let Callee { number, bigint, group, .. } = *self;
        let (reply, answer) = sync_channel(1);
        {
            // Asked under the lock: the line of a statement that has ended may be the next one's by now.
            let line = self.relay.line.lock();
            let line = line.as_ref().filter(|_| !Callbacks::must_end()).ok_or_else(failed)?;
            let call = Call { number, method, group, arguments, bigint, reply };
            line.send(Message::Call(call)).map_err(|_| failed())?;
        }
        if let Some(value) = soon(&answer) {
            return Ok(value);
        }
        loop {
            match answer.recv_timeout(SLICE) {
                Err(RecvTimeoutError::Timeout) if !Callbacks::must_end() => {}
                answered => return answered.map_err(|_| failed()),
            }
        }
    }
}

impl Aggregate for Callee {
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
