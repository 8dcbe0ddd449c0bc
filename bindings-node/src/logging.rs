//! Forwards the core's log records to JavaScript.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use napi::bindgen_prelude::Function;
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use napi::{Result, Status};
use napi_derive::napi;
use quorumlite::host;

use crate::operation::Call;

/// A record, as `ts/logging.ts` takes it.
#[napi(object, object_from_js = false)]
pub struct NativeLogRecord {
    pub level: String,
    pub message: String,
    pub target: String,
    pub node_id: Option<String>,
    pub index: Option<f64>,
}

impl From<host::LogRecord> for NativeLogRecord {
    fn from(r: host::LogRecord) -> Self {
        NativeLogRecord {
            level: r.level.to_owned(),
            message: r.message,
            target: r.target.to_owned(),
            node_id: r.node_id,
            index: r.index.map(|i| i as f64),
        }
    }
}

/// Tells an environment that there are records. It does not keep the process alive.
type Notify = ThreadsafeFunction<(), (), (), Status, false, true, 1>;

/// The records that have left the core's queue, and that no environment has taken yet.
static ANNOUNCED: Mutex<Vec<host::LogRecord>> = Mutex::new(Vec::new());
/// The environments that have opened a node. The first that has not ended prints the warnings.
static PRINTERS: Mutex<Vec<Arc<Notify>>> = Mutex::new(Vec::new());

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn notifier(callback: Function<'_, (), ()>) -> Result<Notify> {
    callback
        .build_threadsafe_function::<()>()
        .weak::<true>()
        .callee_handled::<false>()
        .max_queue_size::<1>()
        .build()
}

/// Waits for the event loop, so that the core bounds the backlog. Returns whether it still runs.
fn announce(notify: &Notify) -> bool {
    notify.call((), ThreadsafeFunctionCallMode::Blocking) == Status::Ok
}

/// Has `callback` called whenever there are records at `level` or above to take.
#[napi]
pub fn start_logging(level: String, callback: Function<'_, (), ()>) -> Result<Call> {
    let notify = notifier(callback)?;
    let sink = move |records| {
        lock(&ANNOUNCED).extend(records);
        if !announce(&notify) {
            lock(&ANNOUNCED).clear();
        }
    };
    Ok(Call::now(|| host::start_logging(&level, sink)))
}

/// As `start_logging` for warnings and errors, unless the application has called that.
#[napi]
pub fn start_default_logging(callback: Function<'_, (), ()>) -> Result<Call> {
    lock(&PRINTERS).push(Arc::new(notifier(callback)?));
    let first_printer = || lock(&PRINTERS).first().cloned();
    let sink = move |records| {
        lock(&ANNOUNCED).extend(records);
        while let Some(printer) = first_printer() {
            if announce(&printer) {
                return;
            }
            lock(&PRINTERS).remove(0);
        }
        lock(&ANNOUNCED).clear();
    };
    Ok(Call::now(|| host::start_default_logging(sink)))
}

/// Removes and returns the records that wait.
#[napi]
pub fn take_log_records() -> Vec<NativeLogRecord> {
    let announced = std::mem::take(&mut *lock(&ANNOUNCED));
    announced.into_iter().chain(host::take_log_records()).map(NativeLogRecord::from).collect()
}
