//! Signals and process trees on Unix. `windows.rs` has the same interface.

use std::io::{self, Write};
use std::os::fd::{AsRawFd, IntoRawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicI32, Ordering::Relaxed};
use std::time::Instant;

use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::Signal::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, sigaction};
use tokio::io::AsyncReadExt;

use super::subreaper::{self, KEEP_ALIVE, WATCHDOG_TIMEOUT};

/// The socket to which the signal handler writes one byte for each signal.
static SIGNAL_SOCKET: AtomicI32 = AtomicI32::new(-1);
/// The process ID of the subreaper, or -1 while no command runs.
static SUBREAPER: AtomicI32 = AtomicI32::new(-1);
/// Set in a signal's byte if the terminal has sent the signal.
const FROM_TERMINAL: u8 = 0x80;

/// A signal that `run` has received.
#[derive(Clone, Copy)]
pub struct Signal(u8);

impl Signal {
    fn number(self) -> i32 {
        (self.0 & !FROM_TERMINAL).into()
    }

    /// Whether it ends a supervising `run`. SIGHUP from a program only means "reload".
    pub fn requests_stop(self) -> bool {
        let is_hangup = self.number() == libc::SIGHUP && self.0 & FROM_TERMINAL != 0;
        is_hangup || [libc::SIGINT, libc::SIGQUIT, libc::SIGTERM].contains(&self.number())
    }

    /// Whether it is meant to end even an interactive command, which survives Ctrl-C.
    pub fn is_termination(self) -> bool {
        self.number() == libc::SIGTERM
    }
}

/// The signals that `run` forwards. Tokio's streams do not say who has sent a signal.
pub struct Signals(tokio::net::UnixStream);

impl Signals {
    /// Installs the handlers, for the rest of the process's life.
    pub fn listen() -> io::Result<Signals> {
        let (sender, receiver) = UnixStream::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        SIGNAL_SOCKET.store(sender.into_raw_fd(), Relaxed);
        let handler = SigHandler::SigAction(on_signal);
        let action = SigAction::new(handler, SaFlags::SA_RESTART, SigSet::empty());
        for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH] {
            // SAFETY: the handler only uses atomics and system calls that are async-signal-safe.
            let previous = unsafe { sigaction(signal, &action) }?;
            if matches!(previous.handler(), SigHandler::SigIgn) {
                // SAFETY: no function is installed. The command inherits this, as `nohup` expects.
                unsafe { sigaction(signal, &previous) }?;
            }
        }
        tokio::net::UnixStream::from_std(receiver).map(Signals)
    }

    /// Waits for the next signal. Cancelling this loses none.
    pub async fn next(&mut self) -> Signal {
        match self.0.read_u8().await {
            Ok(byte) => Signal(byte),
            Err(_) => std::future::pending().await,
        }
    }

    /// Ignores signals until one [requests a stop](Signal::requests_stop).
    pub async fn stop_requested(&mut self) {
        while !self.next().await.requests_stop() {}
    }
}

extern "C" fn on_signal(signal: i32, info: *mut libc::siginfo_t, _: *mut libc::c_void) {
    // SAFETY: the kernel passes a valid pointer to a handler with `SA_SIGINFO`.
    let (sender, code) = unsafe { ((*info).si_pid(), (*info).si_code) };
    // On Linux, a sender outside the container also has the ID 0, but not a positive code.
    let is_from_kernel = sender == 0 && (code > 0 || !cfg!(target_os = "linux"));
    let byte = signal as u8 | if is_from_kernel { FROM_TERMINAL } else { 0 };
    let errno = Errno::last();
    #[cfg(target_os = "linux")]
    if super::signal_sender::is_descendant(sender, SUBREAPER.load(Relaxed)) {
        return errno.set();
    }
    // SAFETY: the buffer is one valid byte.
    unsafe { libc::write(SIGNAL_SOCKET.load(Relaxed), (&raw const byte).cast(), 1) };
    errno.set();
}

/// Starts `command` with this process's standard streams.
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    // SAFETY: the closure only makes system calls, which take no pointers.
    unsafe {
        command.pre_exec(|| {
            // Node.js marks them as close-on-exec.
            for descriptor in 0..3 {
                libc::fcntl(descriptor, libc::F_SETFD, 0);
            }
            Ok(())
        })
    };
    command.spawn()
}

/// A command and its descendants. They are killed when this is dropped or this process dies.
pub struct ProcessTree {
    subreaper: Option<Child>,
    requests: UnixStream,
    replies: tokio::net::UnixStream,
    kept_alive: Option<Instant>,
}

impl ProcessTree {
    pub fn spawn(command: &mut Command) -> io::Result<ProcessTree> {
        let (requests, theirs) = UnixStream::pair()?;
        requests.set_nonblocking(true)?;
        let replies = tokio::net::UnixStream::from_std(requests.try_clone()?)?;
        let socket = theirs.as_raw_fd();
        // SAFETY: it runs between `fork` and `exec`, while `theirs` is open.
        unsafe { command.pre_exec(move || subreaper::fork(socket)) };
        let subreaper = spawn(command)?;
        SUBREAPER.store(subreaper.id() as i32, Relaxed);
        Ok(ProcessTree { subreaper: Some(subreaper), requests, replies, kept_alive: None })
    }

    /// Returns the status when the command itself has ended, and then `None` when its descendants
    /// have too. Cancelling this loses nothing.
    pub async fn next(&mut self) -> Option<ExitStatus> {
        let mut status = [0; size_of::<i32>()];
        let length = self.replies.read(&mut status).await.unwrap_or(0);
        (length == status.len()).then(|| ExitStatus::from_raw(i32::from_ne_bytes(status)))
    }

    /// Passes `signal` to the command, or if that `has_exited`, to the processes that it has left.
    pub fn forward(&self, signal: Signal, has_exited: bool) {
        // The terminal signals the whole process group, except for a hangup. A daemon has left it.
        if signal.0 & FROM_TERMINAL == 0 || signal.number() == libc::SIGHUP || has_exited {
            self.send(signal.number() as u8);
        }
    }

    /// Asks the command to stop, or else the processes that it has left.
    pub fn terminate(&self) {
        self.send(libc::SIGTERM as u8);
    }

    /// Kills all the processes.
    pub fn kill(&self) {
        self.send(libc::SIGKILL as u8);
    }

    /// From the first call on, the processes are killed unless this is called again soon.
    pub fn keep_alive(&mut self) {
        if !self.watchdog_has_expired() {
            self.kept_alive = Some(Instant::now());
            self.send(KEEP_ALIVE);
        }
    }

    /// Whether [`ProcessTree::keep_alive`] was not called in time.
    pub fn watchdog_has_expired(&self) -> bool {
        self.kept_alive.is_some_and(|at| at.elapsed() >= WATCHDOG_TIMEOUT)
    }

    fn send(&self, request: u8) {
        // This fails only if no process is left.
        _ = (&self.requests).write(&[request]);
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        SUBREAPER.store(-1, Relaxed);
        if let Some(mut subreaper) = self.subreaper.take() {
            tokio::task::spawn_blocking(move || subreaper.wait());
        }
    }
}

/// The command's exit code. If a signal ended the command, it also ends this process.
pub fn exit_code(status: ExitStatus) -> i32 {
    let Some(signal) = status.signal() else { return status.code().unwrap_or(1) };
    // A core dump of this process could overwrite the command's.
    if !status.core_dumped() {
        // SAFETY: no function is installed.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
    128 + signal
}
