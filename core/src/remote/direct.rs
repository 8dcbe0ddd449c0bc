//! Direct connections, on which the caller's thread writes a request and reads the reply itself.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::env::local_socket::BlockingStream;
use quorumlite_base::sync::Mutex;
use tokio::io::Interest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::handshake::{Accepted, handshake};
use crate::protocol::{FrameReader, Hello, MAX_DIRECT, Reply};

/// The timeout for connecting, and thus the interval between attempts that fail.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    static BLOCKING_LIMIT: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Runs `work`, and lets the calls that it polls block this thread while another process answers
/// them. This saves a synchronous caller two thread switches for each call. It has no effect in
/// the process that owns the node.
///
/// A poll waits up to `limit` for each reply, and then wakes its task and returns `Pending`. The
/// future may also be polled outside `blocking` from then on. Do not use it in a task, or on a
/// thread that has to answer a [`CallbackRelay`](crate::driver::CallbackRelay).
pub fn blocking<T>(limit: Duration, work: impl FnOnce() -> T) -> T {
    struct Restore(Option<Duration>);
    impl Drop for Restore {
        fn drop(&mut self) {
            BLOCKING_LIMIT.set(self.0);
        }
    }
    let _restore = Restore(BLOCKING_LIMIT.replace(Some(limit)));
    work()
}

/// Whether this thread is inside [`blocking`].
pub(crate) fn may_block() -> bool {
    blocking_limit().is_some()
}

pub(super) fn blocking_limit() -> Option<Duration> {
    BLOCKING_LIMIT.get()
}

/// The direct connections of one link.
pub(super) struct Pool {
    dir: PathBuf,
    client: u64,
    permits: Arc<Semaphore>,
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    /// A stack, so that the owner can close the surplus as idle.
    idle: Vec<Connection>,
    /// When the last attempt to connect began, unless it has succeeded.
    attempted: Option<Instant>,
}

pub(super) struct Connection {
    stream: BlockingStream,
    reader: FrameReader,
    _permit: OwnedSemaphorePermit,
}

impl Pool {
    pub(super) fn new(dir: &Path, client: u64) -> Arc<Pool> {
        let size = if BlockingStream::IS_SUPPORTED { MAX_DIRECT } else { 0 };
        let permits = Arc::new(Semaphore::new(size));
        Arc::new(Pool { dir: dir.to_owned(), client, permits, state: Mutex::default() })
    }

    /// Takes an idle connection. If there is none, starts to open one for later calls.
    pub(super) fn take(self: &Arc<Self>, runtime: &env::Spawner) -> Option<Connection> {
        let mut state = self.state.lock();
        let connection = state.idle.pop();
        if connection.is_none()
            && self.permits.available_permits() > 0
            && state.attempted.is_none_or(|at| env::since(at) >= CONNECT_TIMEOUT)
        {
            state.attempted = Some(env::now());
            let pool = self.clone();
            runtime.spawn(async move { pool.grow().await });
        }
        connection
    }

    /// Adds a connection if possible.
    pub(super) async fn grow(&self) {
        let hello = Hello { client: self.client, ..Hello::default() };
        if let Ok(permit) = self.permits.clone().try_acquire_owned()
            && let Ok(Some(Accepted { stream, reader, .. })) =
                handshake(&self.dir, hello, env::now() + CONNECT_TIMEOUT).await
            && let Ok(stream) = stream.into_blocking()
        {
            self.put(Connection { stream, reader, _permit: permit });
            self.state.lock().attempted = None;
        }
    }

    pub(super) fn put(&self, connection: Connection) {
        let mut state = self.state.lock();
        if !self.permits.is_closed() {
            state.idle.push(connection);
        }
    }

    pub(super) fn close(&self) {
        self.permits.close();
        self.state.lock().idle.clear();
    }
}

/// One request and its reply on a direct connection.
pub(super) struct Exchange {
    pub(super) connection: Connection,
    pub(super) request: Bytes,
    written: usize,
}

#[allow(clippy::large_enum_variant, reason = "a reply is the usual outcome")]
pub(super) enum Outcome {
    Answered(Reply),
    /// The owner closed the connection without reading the request.
    Unread,
    /// The connection ended, and the call may have run.
    Lost,
}

impl Exchange {
    pub(super) fn new(connection: Connection, request: Bytes) -> Exchange {
        Exchange { connection, request, written: 0 }
    }

    /// Continues until the exchange ends, or has made no progress for `limit`.
    pub(super) fn advance(&mut self, limit: Duration) -> Option<Outcome> {
        let Connection { stream, reader, .. } = &mut self.connection;
        while self.written < self.request.len() {
            match stream.write(&self.request[self.written..], limit) {
                Ok(written) => self.written += written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(_) => return Some(Outcome::Unread),
            }
        }
        match reader.read_with::<Reply>(|buffer| stream.read(buffer, limit)) {
            Ok(reply) if reply.id == 0 => Some(Outcome::Unread),
            Ok(reply) => Some(Outcome::Answered(reply)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            Err(_) => Some(Outcome::Lost),
        }
    }

    /// Continues on the runtime.
    pub(super) async fn finish(&mut self) -> Outcome {
        loop {
            if let Some(outcome) = self.advance(Duration::ZERO) {
                return outcome;
            }
            let is_sent = self.written == self.request.len();
            let interest = if is_sent { Interest::READABLE } else { Interest::WRITABLE };
            self.connection.stream.ready(interest).await;
        }
    }
}
