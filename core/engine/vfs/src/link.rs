//! [`Link`]: the channel between one connection and the node.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorumlite_base::env::acceptor::{CONNECT_ATTEMPTS, CONNECT_PAUSE};
use quorumlite_base::env::local_socket::{BLOCKING_TIME, SyncStream, WakeSocket, connect_blocking};
use quorumlite_base::frames::{FrameReader, frame};
use quorumlite_base::{budget, env};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Empty, MAX_FRAME_BYTES, Reply, Request, SOCKET};
use quorumlite_pages::{Places, is_guest};

use crate::guest::Guest;

/// Carries requests to the node, and its replies back. When it is dropped, the node releases all
/// that the connection held.
///
/// While a method waits for the reply, it calls `should_stop` about ten times a second. If that
/// returns true, the reply never comes, and the link must be dropped.
pub trait Link: Send {
    /// # Errors
    /// The node is gone or suspended (`TimedOut`), and has not received `request`.
    fn send(&mut self, request: Request, should_stop: &dyn Fn() -> bool) -> io::Result<()>;

    /// Waits for the next reply.
    ///
    /// # Errors
    /// The node is gone or suspended (`TimedOut`).
    fn receive(&mut self, should_stop: &dyn Fn() -> bool) -> io::Result<Reply>;

    /// Whether the node runs in the process of the connection.
    fn is_in_process(&self) -> bool {
        false
    }

    /// Whether it was opened by a process that may not enter the data directory.
    fn is_guest(&self) -> bool {
        false
    }

    /// The files that the node has lent to a guest with its last reply.
    fn take_lent(&mut self) -> Vec<File> {
        Vec::new()
    }

    /// Whether another connection may take it over, and the application has not closed its
    /// descriptor.
    fn is_reusable(&self) -> bool {
        false
    }
}

/// Opens a link.
pub type Connector = Box<dyn Fn() -> io::Result<Box<dyn Link>> + Send + Sync>;

/// How long after a request's timeout the node may still show that it runs.
const GRACE_TIME: Duration = Duration::from_millis(500);

/// The number of [`Socket`]s in this process.
static SOCKETS: AtomicUsize = AtomicUsize::new(0);

/// Whether this process has so many sockets that 16 like it would take a quarter of the owner's
/// descriptors, if that has the same limit.
pub(crate) fn has_many_sockets() -> bool {
    // Most processes have few, and need no system call to tell.
    const ALWAYS_FEW: usize = 4;
    let sockets = SOCKETS.load(Relaxed);
    sockets > ALWAYS_FEW && sockets > budget::limit() / 64
}

/// Connects to the process that owns the data directory of `places`.
pub(crate) fn connect_socket(places: &Places) -> io::Result<Box<dyn Link>> {
    let dir = places.dir().to_owned();
    let guest = is_guest(&dir).then(|| Guest::new(places));
    let stream = if guest.is_some() { Guest::connect(&dir) } else { connect(&dir) }?;
    let reader = FrameReader::new(MAX_FRAME_BYTES);
    SOCKETS.fetch_add(1, Relaxed);
    Ok(Box::new(Socket { stream, guest, dir, reader, timeout: Duration::ZERO }))
}

fn connect(dir: &Path) -> io::Result<SyncStream> {
    let mut attempts = CONNECT_ATTEMPTS;
    loop {
        let was_woken = WakeSocket::wake(dir, SOCKET);
        match connect_blocking(dir, SOCKET) {
            Err(_) if was_woken && attempts > 1 => attempts -= 1,
            stream => return stream,
        }
        env::block_for(CONNECT_PAUSE);
    }
}

/// Fails unless the node answers on a new connection.
fn probe(dir: &Path) -> io::Result<()> {
    let mut stream = if is_guest(dir) { Guest::connect(dir) } else { connect(dir) }?;
    let request = Request { timeout_ms: 0, call: Some(Call::IsLockWanted(Empty {})) };
    stream.write_all(&frame(&request)).and_then(|()| stream.read(&mut [0])).map(drop)
}

struct Socket {
    stream: SyncStream,
    guest: Option<Guest>,
    dir: PathBuf,
    reader: FrameReader,
    /// The timeout of the last request that had one.
    timeout: Duration,
}

impl Socket {
    /// Repeats a read or write until it makes progress. The node enforces timeouts, and may exceed
    /// them to apply a large commit, so this gives up only if the node does not run, as when its
    /// process is suspended.
    fn wait_for<T>(
        &mut self,
        should_stop: &dyn Fn() -> bool,
        mut step: impl FnMut(&mut Self) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut silence = Duration::ZERO;
        while silence < self.timeout + GRACE_TIME {
            let start = env::now();
            match step(self) {
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                result => return result,
            }
            if should_stop() {
                return Err(ErrorKind::Interrupted.into());
            }
            // The time during which this process was suspended itself does not count.
            silence += env::since(start).min(BLOCKING_TIME);
            if silence >= self.timeout && probe(&self.dir).is_ok() {
                silence = Duration::ZERO;
            }
        }
        Err(io::Error::new(ErrorKind::TimedOut, "it does not answer, and may be suspended"))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        SOCKETS.fetch_sub(1, Relaxed);
    }
}

impl Link for Socket {
    /// Windows could not delete the files that would stay open with it.
    #[cfg(unix)]
    fn is_reusable(&self) -> bool {
        self.stream.is_still_open()
    }

    fn is_guest(&self) -> bool {
        self.guest.is_some()
    }

    fn take_lent(&mut self) -> Vec<File> {
        self.guest.as_mut().map(|guest| std::mem::take(&mut guest.lent)).unwrap_or_default()
    }

    fn send(&mut self, request: Request, _: &dyn Fn() -> bool) -> io::Result<()> {
        if let Some(guest) = &mut self.guest {
            guest.prepare(&request);
        }
        if request.timeout_ms > 0 {
            self.timeout = Duration::from_millis(request.timeout_ms);
        }
        let frame = frame(&request);
        let mut sent = 0;
        while sent < frame.len() {
            sent += self.wait_for(&|| false, |socket| match &mut socket.guest {
                Some(guest) => guest.write(&mut socket.stream, &frame[sent..]),
                None => socket.stream.write(&frame[sent..]),
            })?;
        }
        Ok(())
    }

    fn receive(&mut self, should_stop: &dyn Fn() -> bool) -> io::Result<Reply> {
        loop {
            if let Some(reply) = self.reader.decode()? {
                return Ok(reply);
            }
            self.wait_for(should_stop, |socket| {
                socket.reader.fill(|buffer| match &mut socket.guest {
                    Some(guest) => guest.read(&mut socket.stream, buffer),
                    None => socket.stream.read(buffer),
                })
            })?;
        }
    }
}
