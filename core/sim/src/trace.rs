//! The trace and final verdict of a run.

use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hasher};
use std::io::Write as _;
use std::sync::Mutex;

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::identity::current_node;
use crate::kernel;
use crate::lock::Locked;

/// The first word of a successful run's last line.
pub const PASSED: &str = "passed";
/// The first word of a failed run's last line.
pub const FAILED: &str = "FAILED";

struct Trace {
    is_shown: bool,
    /// The folder of the run, whose name is not chosen by the seed.
    root: String,
    digest: DefaultHasher,
}

static TRACE: Mutex<Option<Trace>> = Mutex::new(None);

/// Adds a line to the trace.
macro_rules! note {
    ($($text:tt)*) => { $crate::trace::line(format!($($text)*), true) };
}

/// Ends the run unless `$holds`: the invariant of the calling file is broken.
macro_rules! require {
    ($holds:expr, $($text:tt)*) => {
        let holds: bool = $holds;
        if !holds {
            $crate::trace::broken!($($text)*)
        }
    };
}

/// Ends the run: the invariant of the calling file is broken.
macro_rules! broken {
    ($($text:tt)*) => { $crate::trace::fail(module_path!(), &format!($($text)*)) };
}

pub(crate) use {broken, note, require};

/// Starts the trace, printed if `is_shown`. Including node logs at level `log` and above does not
/// affect the run.
pub fn start(root: String, is_shown: bool, log: Option<Level>) {
    *TRACE.locked() = Some(Trace { is_shown, root, digest: DefaultHasher::new() });
    std::panic::set_hook(Box::new(|panic| fail("panic", &panic.to_string())));
    if let Some(level) = log {
        tracing::subscriber::set_global_default(Log(level)).expect("the first one");
    }
}

/// See [`note`]. Only lines that `count` are part of the digest.
pub fn line(text: String, counts: bool) {
    let line = format!("{:10.6} {:3} {text}", kernel::now().as_secs_f64(), current_node());
    let mut trace = TRACE.locked();
    let trace = trace.as_mut().expect("it is started");
    let line = line.replace(&trace.root, "");
    if counts {
        trace.digest.write(line.as_bytes());
    }
    if trace.is_shown {
        // The reader may have closed the pipe.
        _ = writeln!(std::io::stdout(), "{line}");
    }
}

/// Ends a successful run.
pub fn pass(summary: &str) -> ! {
    let digest = TRACE.locked().as_ref().map_or(0, |trace| trace.digest.finish());
    let (switches, rng) = kernel::fingerprint();
    exit(0, format_args!("{PASSED} {summary} switches={switches} trace:{:016x}", digest ^ rng))
}

/// See [`broken`].
pub fn fail(module: &str, what: &str) -> ! {
    let invariant = module.rsplit("::").next().unwrap_or(module);
    let at = kernel::now();
    exit(1, format_args!("{FAILED} {invariant}: at {at:.3?}, {}", what.replace('\n', " ")))
}

fn exit(status: i32, last_line: fmt::Arguments) -> ! {
    _ = writeln!(std::io::stdout(), "{last_line}");
    // SAFETY: the call takes no pointers. Exit handlers must not run, since all other threads are
    // suspended mid-operation.
    unsafe { libc::_exit(status) }
}

struct Log(Level);

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= self.0
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = format!("    {} {}:", event.metadata().level(), event.metadata().target());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        line(text, false);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
