//! [`start_logging`]: forwards log records to the language bindings. Rust programs use a `tracing`
//! subscriber.
//!
//! One thread delivers records from a bounded queue, so logging never blocks. The queue is only
//! locked under a fork guard, so a forked child finds it unlocked and can start its own delivery
//! thread.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread::Thread;

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, set_global_default};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_core::span::Current;

use crate::env::threads;
use crate::error::{Error, Result};
use crate::host::fork;
use crate::host::fork::ForkGuard;
use crate::sync::Mutex;

/// Maximum queued records. Further records are dropped and counted.
const CAPACITY: usize = 1024;
/// The prefix of our `tracing` targets, which are module paths.
const TARGET: &str = "quorumlite";

const LEVELS: [(&str, Level); 4] = [
    ("error", Level::ERROR),
    ("warning", Level::WARN),
    ("info", Level::INFO),
    ("debug", Level::DEBUG),
];

/// A log message with its context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// `error`, `warning`, `info` or `debug`.
    pub level: &'static str,
    /// The message, followed by its fields.
    pub message: String,
    /// The part of the crate that logs, such as `quorumlite_consensus::compaction`.
    pub target: &'static str,
    /// The node that logged the message, if known.
    pub node_id: Option<String>,
    /// The index of the Raft log entry being processed, if any.
    pub index: Option<u64>,
}

/// Records awaiting delivery.
struct Queue {
    records: VecDeque<LogRecord>,
    lost: u64,
    /// Identifies the newest delivery thread. Older ones exit.
    generation: u64,
    reader: Option<Thread>,
    /// Lets a forked child discard its parent's records.
    process: u32,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    records: VecDeque::new(),
    lost: 0,
    generation: 0,
    reader: None,
    process: 0,
});
/// How many of [`LEVELS`] are logged: errors and warnings, until the application chooses.
static LEVEL: AtomicU8 = AtomicU8::new(2);

/// Passes records at `level` (`error`, `warning`, `info`, `debug`) and above to `sink` on a
/// dedicated thread; `off` stops logging. A later call replaces the level and the sink.
///
/// # Errors
/// `Config` (`CONFIG_INVALID`) for an unknown level or if the process already has a `tracing`
/// subscriber; `Unavailable` if the thread cannot be started.
pub fn start_logging(level: &str, sink: impl FnMut(Vec<LogRecord>) + Send + 'static) -> Result<()> {
    let levels = match LEVELS.iter().position(|(name, _)| *name == level) {
        Some(at) => at as u8 + 1,
        None if level == "off" => 0,
        None => {
            let text =
                "the log level must be \"error\", \"warning\", \"info\", \"debug\" or \"off\"";
            return Err(Error::invalid(text));
        }
    };
    install()?;
    let generation = Queue::with(|queue| {
        LEVEL.store(levels, Ordering::Relaxed);
        queue.begin()
    });
    deliver(generation, sink)
}

/// Passes errors and warnings to `sink`, unless this process has begun to log or has a `tracing`
/// subscriber. A forked child keeps its parent's level.
///
/// # Errors
/// `Unavailable` if the thread cannot be started.
pub fn start_default_logging(sink: impl FnMut(Vec<LogRecord>) + Send + 'static) -> Result<()> {
    if install().is_err() {
        return Ok(());
    }
    let begun = Queue::with(|queue| (queue.process != std::process::id()).then(|| queue.begin()));
    begun.map_or(Ok(()), |generation| deliver(generation, sink))
}

/// Removes the records that the sink has not got yet, for a process that is about to exit.
pub fn take_log_records() -> Vec<LogRecord> {
    Queue::with(|queue| {
        let is_own = queue.process == std::process::id();
        is_own.then(|| queue.take(queue.generation)).flatten().unwrap_or_default()
    })
}

/// Starts the delivery thread of `generation`, unless logging is off.
fn deliver(generation: u64, mut sink: impl FnMut(Vec<LogRecord>) + Send + 'static) -> Result<()> {
    if LEVEL.load(Ordering::Relaxed) > 0 {
        #[allow(clippy::disallowed_methods, reason = "no forked child has this thread")]
        let work = move || {
            Queue::with(|queue| {
                if queue.generation == generation {
                    queue.reader = Some(std::thread::current());
                }
            });
            while let Some(records) = Queue::with(|queue| queue.take(generation)) {
                if records.is_empty() { std::thread::park() } else { sink(records) }
            }
        };
        threads::spawn("quorumlite-logs", work).map_err(threads::spawn_error)?;
    }
    tracing::callsite::rebuild_interest_cache();
    Ok(())
}

/// Makes [`Hook`] the process's subscriber, once.
fn install() -> Result<()> {
    static INSTALLED: OnceLock<bool> = OnceLock::new();
    let is_installed = *fork::once(&INSTALLED, || set_global_default(Hook).is_ok());
    if !is_installed {
        return Err(Error::invalid(
            "this process already has a subscriber for the Rust crate tracing, which receives \
             these logs",
        ));
    }
    Ok(())
}

impl Queue {
    /// Runs `work` on the locked queue under a fork guard.
    fn with<T>(work: impl FnOnce(&mut Queue) -> T) -> T {
        let _no_fork = ForkGuard::new();
        work(&mut QUEUE.lock())
    }

    /// Retires the current delivery thread and returns the next generation.
    fn begin(&mut self) -> u64 {
        self.wake_reader();
        self.reader = None;
        let me = std::process::id();
        if std::mem::replace(&mut self.process, me) != me {
            self.records = VecDeque::new();
            self.lost = 0;
        }
        self.generation += 1;
        self.generation
    }

    fn add(&mut self, record: LogRecord) {
        if self.records.len() < CAPACITY {
            self.records.push_back(record);
        } else {
            self.lost += 1;
        }
        self.wake_reader();
    }

    /// On Apple systems, unparking a thread of the parent would end a forked child.
    fn wake_reader(&self) {
        if let Some(reader) = self.reader.as_ref().filter(|_| self.process == std::process::id()) {
            reader.unpark();
        }
    }

    /// Drains the queue, or returns `None` if a newer thread has taken over.
    fn take(&mut self, generation: u64) -> Option<Vec<LogRecord>> {
        if self.generation != generation {
            return None;
        }
        let mut records: Vec<_> = self.records.drain(..).collect();
        let lost = std::mem::take(&mut self.lost);
        if lost > 0 {
            records.push(LogRecord {
                level: "warning",
                message: format!("{lost} records were lost: the log handler was too slow"),
                target: module_path!(),
                node_id: None,
                index: None,
            });
        }
        Some(records)
    }
}

/// The node and log index of a span. They are packed into the span ID, so spans need no storage.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Context {
    /// One-based index into [`SPANS`].
    span: u8,
    /// One-based index into [`NODES`], or 0 for none.
    node: u16,
    /// 0 for none.
    index: u64,
}

static SPANS: Mutex<Vec<&'static Metadata<'static>>> = Mutex::new(Vec::new());
static NODES: Mutex<Vec<String>> = Mutex::new(Vec::new());

const INDEX_BITS: u32 = 40;

thread_local! {
    /// The spans that this thread is in.
    static ENTERED: RefCell<Vec<Id>> = const { RefCell::new(Vec::new()) };
}

fn entered<T>(work: impl FnOnce(&mut Vec<Id>) -> T) -> Option<T> {
    // A thread may log while its thread-locals are being destroyed.
    ENTERED.try_with(|entered| work(&mut entered.borrow_mut())).ok()
}

/// The one-based index of an item in an append-only list. Adds the item if it is missing.
fn intern<T>(list: &Mutex<Vec<T>>, is: impl Fn(&T) -> bool, make: impl FnOnce() -> T) -> usize {
    let _no_fork = ForkGuard::new();
    let mut list = list.lock();
    if let Some(at) = list.iter().position(is) {
        return at + 1;
    }
    list.push(make());
    list.len()
}

impl Context {
    fn of(id: &Id) -> Context {
        let bits = id.into_u64();
        Context {
            span: (bits >> 56) as u8,
            node: (bits >> INDEX_BITS) as u16,
            index: bits & ((1 << INDEX_BITS) - 1),
        }
    }

    /// The context of `parent`, or of the current span.
    fn inherited(parent: Option<&Id>, is_contextual: bool) -> Context {
        if let Some(parent) = parent {
            return Context::of(parent);
        }
        if !is_contextual {
            return Context::default();
        }
        let current = entered(|spans| spans.last().map(Context::of));
        current.flatten().unwrap_or_default()
    }

    fn id(self) -> Id {
        let index = if self.index >> INDEX_BITS == 0 { self.index } else { 0 };
        Id::from_u64(u64::from(self.span) << 56 | u64::from(self.node) << INDEX_BITS | index)
    }

    fn node_id(self) -> Option<String> {
        let _no_fork = ForkGuard::new();
        NODES.lock().get(usize::from(self.node).checked_sub(1)?).cloned()
    }
}

impl Visit for Context {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "index" {
            self.index = value;
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "node" {
            let node = intern(&NODES, |known| known == value, || value.to_owned());
            self.node = u16::try_from(node).unwrap_or(0);
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

/// A message and its formatted fields.
#[derive(Default)]
struct Text {
    message: String,
    details: String,
}

impl Visit for Text {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a `String` cannot fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.details, ", {name}={value:?}"),
        };
    }
}

/// The subscriber.
struct Hook;

impl Subscriber for Hook {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.enabled(metadata) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let levels = usize::from(LEVEL.load(Ordering::Relaxed));
        let Some((_, max_level)) = LEVELS[..levels].last() else { return false };
        // Spans are enabled at every level, because they give errors their context.
        metadata.target().starts_with(TARGET)
            && (metadata.is_span() || metadata.level() <= max_level)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let levels = usize::from(LEVEL.load(Ordering::Relaxed));
        LEVELS[..levels].last().map_or(Some(LevelFilter::OFF), |(_, max_level)| {
            Some(LevelFilter::from_level((*max_level).max(Level::INFO)))
        })
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut context = Context::inherited(span.parent(), span.is_contextual());
        let metadata = span.metadata();
        let at = intern(&SPANS, |known| std::ptr::eq(*known, metadata), || metadata);
        // There is one entry per call site, and there are few of those.
        context.span = u8::try_from(at).unwrap_or(u8::MAX);
        span.record(&mut context);
        context.id()
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let level = LEVELS.iter().find(|(_, level)| level == metadata.level());
        let Some((level, _)) = level else { return };
        let mut context = Context::inherited(event.parent(), event.is_contextual());
        event.record(&mut context);
        let mut text = Text::default();
        event.record(&mut text);
        if let Some(details) = text.details.get(2..) {
            let _ = write!(text.message, " ({details})");
        }
        let record = LogRecord {
            level,
            message: text.message,
            target: metadata.target(),
            node_id: context.node_id(),
            index: Some(context.index).filter(|index| *index > 0),
        };
        Queue::with(|queue| queue.add(record));
    }

    fn enter(&self, span: &Id) {
        entered(|entered| entered.push(span.clone()));
    }

    fn exit(&self, span: &Id) {
        entered(|entered| {
            if let Some(at) = entered.iter().rposition(|other| other == span) {
                entered.remove(at);
            }
        });
    }

    fn current_span(&self) -> Current {
        let Some(Some(id)) = entered(|entered| entered.last().cloned()) else {
            return Current::none();
        };
        let _no_fork = ForkGuard::new();
        let metadata = SPANS.lock().get(usize::from(Context::of(&id).span) - 1).copied();
        metadata.map_or_else(Current::none, |metadata| Current::new(id, metadata))
    }
}
