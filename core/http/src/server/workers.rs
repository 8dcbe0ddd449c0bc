//! [`Worker`]: a thread that serves connections.
//!
//! tokio has no priorities, so on the node's runtime a heartbeat would wait for every runnable
//! connection. A worker has its own single-threaded runtime, which also answers a read without
//! waking another thread.

use std::future::poll_fn;
use std::pin::pin;

use quorumlite::host::spawn_thread;
use quorumlite::{Error, ErrorCode, Result};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

const MAX_WORKERS: usize = 8;

/// Dropping it ends the thread and its tasks.
pub struct Worker {
    pub runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl Worker {
    /// Starts one worker for every two processors. Do not call it from async code.
    pub fn start_all() -> Result<Vec<Worker>> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        (0..(processors / 2).clamp(1, MAX_WORKERS)).map(|_| Worker::start()).collect()
    }

    fn start() -> Result<Worker> {
        let runtime = Builder::new_current_thread().enable_io().build().map_err(|error| {
            let message = format!("cannot start the HTTP server: {error}");
            Error::new(ErrorCode::OutOfResources, message)
        })?;
        let (stop, stopped) = oneshot::channel();
        let worker = Worker { runtime: runtime.handle().clone(), _stop: stop };
        spawn_thread("quorumlite-http", move || runtime.block_on(stopped))?;
        Ok(worker)
    }
}

/// Runs `future` in the calling task, but the sockets, timers and tasks that it creates belong to
/// `runtime`.
pub async fn with_runtime<T>(runtime: Handle, future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(|cx| {
        let _context = runtime.enter();
        future.as_mut().poll(cx)
    })
    .await
}
