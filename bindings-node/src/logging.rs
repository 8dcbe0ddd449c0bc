//! Forwards the core's log records to JavaScript.

use napi::Result;
use napi::bindgen_prelude::Function;
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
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

/// Has `callback` called with lists of records, which does not keep the process alive.
#[napi]
pub fn start_logging(
    level: String,
    callback: Function<'_, Vec<NativeLogRecord>, ()>,
) -> Result<Call> {
    let emit = callback
        .build_threadsafe_function::<Vec<NativeLogRecord>>()
        .weak::<true>()
        .callee_handled::<false>()
        .max_queue_size::<1>()
        .build()?;
    // The logging thread waits for the event loop. The core bounds the backlog.
    let sink = move |records: Vec<host::LogRecord>| {
        let records = records.into_iter().map(NativeLogRecord::from).collect();
        emit.call(records, ThreadsafeFunctionCallMode::Blocking);
    };
    Ok(Call::now(|| host::start_logging(&level, sink)))
}
