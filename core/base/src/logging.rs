//! [`start_logging`]: what the crate logs, for the language bindings. (A Rust program has subscribers of the crate
//! `tracing` for that.)
//!
//! Records go into a bounded queue, from which one thread hands them to the language: whoever logs waits for nobody.
//! The lock of the queue is held only while a fork waits, so that a child finds it free. A child has no such
//! thread, and may start one.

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
use crate::host::fork::Whole;
use crate::sync::Mutex;

/// Records that wait for the language. Of more, the newest are only counted.
const KEPT: usize = 1024;
/// What is logged is named after the modules that log.
const TARGET: &str = "quorumlite";

const LEVELS: [(&str, Level); 4] = [
    ("error", Level::ERROR),
    ("warning", Level::WARN),
    ("info", Level::INFO),
    ("debug", Level::DEBUG),
];

/// Something that was logged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// `error`, `warning`, `info` or `debug`.
    pub level: &'static str,
    /// What has happened, with the details behind it.
    pub message: String,
    /// The part of the crate that logs, such as `quorumlite_cluster::consensus::compaction`.
    pub target: &'static str,
    /// The node that it is about, where that is known.
    pub node_id: Option<String>,
    /// The index of the log entry that was worked on, if it was one.
    pub index: Option<u64>,
}

/// What waits for the language.
struct Queue {
    records: VecDeque<LogRecord>,
    lost: u64,
    /// Which thread takes them out: the last one that was started.
    turn: u64,
    reader: Option<Thread>,
    /// A child finds what its parent has not taken out.
    process: u32,
}

static QUEUE: Mutex<Queue> =
    Mutex::new(Queue { records: VecDeque::new(), lost: 0, turn: 0, reader: None, process: 0 });
/// How many of [`LEVELS`] are logged.
static LEVEL: AtomicU8 = AtomicU8::new(0);

/// Has what is logged at `level` (`error`, `warning`, `info`, `debug`) and above handed to `sink`, on a thread of
/// its own; `off` ends that. Called again, it changes both. Call it before nodes are opened: what those log that are
/// open already does not always name them.
///
/// # Errors
/// `Config` (`CONFIG_LOGGING`) for another level, or where the process has a subscriber of the crate `tracing`;
/// `Unavailable` where there is no thread.
pub fn start_logging(
    level: &str,
    mut sink: impl FnMut(Vec<LogRecord>) + Send + 'static,
) -> Result<()> {
    let levels = match LEVELS.iter().position(|(name, _)| *name == level) {
        Some(at) => at as u8 + 1,
        None if level == "off" => 0,
        None => {
            let text =
                "the level of logging is \"error\", \"warning\", \"info\", \"debug\" or \"off\"";
            return Err(Error::config("CONFIG_LOGGING", text));
        }
    };
    install()?;
    let turn = Queue::with(Queue::begin);
    if levels > 0 {
        let work = move || {
            Queue::with(|queue| queue.reader = Some(std::thread::current()));
            while let Some(records) = Queue::with(|queue| queue.take(turn)) {
                match records.is_empty() {
                    true => std::thread::park(),
                    false => sink(records),
                }
            }
        };
        threads::spawn("quorumlite-logs", work).map_err(threads::none_to_be_had)?;
    }
    LEVEL.store(levels, Ordering::Relaxed);
    tracing::callsite::rebuild_interest_cache();
    Ok(())
}

/// Makes [`Hook`] the process's subscriber, once.
fn install() -> Result<()> {
    static INSTALLED: OnceLock<bool> = OnceLock::new();
    match fork::once(&INSTALLED, || set_global_default(Hook).is_ok()) {
        true => Ok(()),
        false => Err(Error::config(
            "CONFIG_LOGGING",
            "this process has a subscriber of the Rust crate tracing, which gets what is logged here: use that",
        )),
    }
}

impl Queue {
    /// Does something with the queue while no fork comes.
    fn with<T>(work: impl FnOnce(&mut Queue) -> T) -> T {
        let _whole = Whole::new();
        work(&mut QUEUE.lock())
    }

    /// From now on another thread takes the records out; gives its turn.
    fn begin(&mut self) -> u64 {
        let me = std::process::id();
        if std::mem::replace(&mut self.process, me) != me {
            (self.records, self.lost) = Default::default();
        }
        self.turn += 1;
        if let Some(before) = self.reader.take() {
            before.unpark();
        }
        self.turn
    }

    fn add(&mut self, record: LogRecord) {
        if self.records.len() < KEPT {
            self.records.push_back(record);
        } else {
            self.lost += 1;
        }
        if let Some(reader) = &self.reader {
            reader.unpark();
        }
    }

    /// All that is there; none where another thread has the turn.
    fn take(&mut self, turn: u64) -> Option<Vec<LogRecord>> {
        let mut records: Vec<_> = (self.turn == turn).then(|| self.records.drain(..))?.collect();
        let lost = std::mem::take(&mut self.lost);
        if lost > 0 {
            records.push(LogRecord {
                level: "warning",
                message: format!("{lost} records were lost: they came faster than they were taken"),
                target: module_path!(),
                node_id: None,
                index: None,
            });
        }
        Some(records)
    }
}

/// Which node, and which entry of its log, a span is about. All of it fits into the id of the span, so that spans
/// need no place to be kept in.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Context {
    /// The place of the span's description in [`SPANS`], counted from 1.
    span: u8,
    /// The place of the node's id in [`NODES`], counted from 1; 0 for none.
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
    // Threads log until their very end.
    ENTERED.try_with(|entered| work(&mut entered.borrow_mut())).ok()
}

/// The place of something in a list that only grows, counted from 1; it is added where it is missing.
fn place<T>(list: &Mutex<Vec<T>>, is: impl Fn(&T) -> bool, make: impl FnOnce() -> T) -> usize {
    let _whole = Whole::new();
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

    /// That of the given parent, or of the span that the thread is in.
    fn around(parent: Option<&Id>, is_contextual: bool) -> Context {
        let current = || entered(|entered| entered.last().map(Context::of)).flatten();
        let parent = parent.map(Context::of);
        parent.or_else(|| is_contextual.then(current).flatten()).unwrap_or_default()
    }

    fn id(self) -> Id {
        let index = if self.index >> INDEX_BITS == 0 { self.index } else { 0 };
        Id::from_u64(u64::from(self.span) << 56 | u64::from(self.node) << INDEX_BITS | index)
    }

    fn node_id(self) -> Option<String> {
        let _whole = Whole::new();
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
            let node = place(&NODES, |known| known == value, || value.to_owned());
            self.node = u16::try_from(node).unwrap_or(0);
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

/// A message, and what comes with it.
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
        // A string takes everything.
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
        let Some((_, most)) = LEVELS[..levels].last() else { return false };
        // Spans say what errors are about.
        metadata.target().starts_with(TARGET) && (metadata.is_span() || metadata.level() <= most)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let levels = usize::from(LEVEL.load(Ordering::Relaxed));
        LEVELS[..levels].last().map_or(Some(LevelFilter::OFF), |(_, most)| {
            Some(LevelFilter::from_level((*most).max(Level::INFO)))
        })
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut context = Context::around(span.parent(), span.is_contextual());
        let metadata = span.metadata();
        let at = place(&SPANS, |known| std::ptr::eq(*known, metadata), || metadata);
        // There are a few, each with its place in the code.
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
        let mut context = Context::around(event.parent(), event.is_contextual());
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
        let _whole = Whole::new();
        let metadata = SPANS.lock().get(usize::from(Context::of(&id).span) - 1).copied();
        metadata.map_or_else(Current::none, |metadata| Current::new(id, metadata))
    }
}
