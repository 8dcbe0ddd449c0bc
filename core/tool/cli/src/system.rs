//! Signals, terminal and system shell on Unix. `system_windows.rs` has the same interface.

use std::io;
use std::process::Command;

use nix::sys::termios::{FlushArg, tcflush};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Starts listening for Ctrl-C.
pub fn interrupts() -> io::Result<Signal> {
    signal(SignalKind::interrupt())
}

/// Installs the signal handlers and returns a future that completes on a shutdown signal.
pub fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = interrupts()?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Skips exit handlers, which in Node.js or Python would free state that other threads still use.
pub fn exit_now(status: i32) -> ! {
    // SAFETY: it has no precondition.
    unsafe { nix::libc::_exit(status) }
}

/// Discards unread terminal input.
pub fn discard_input() {
    _ = tcflush(io::stdin(), FlushArg::TCIFLUSH);
}

/// A command that runs `line` in the system shell.
pub fn shell(line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", line]);
    shell
}
