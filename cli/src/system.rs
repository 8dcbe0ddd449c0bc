//! Signals, the terminal and the system's shell, as Unix has them. `system_windows.rs` has the same names.

use std::io;
use std::process::Command;

use nix::sys::termios::{FlushArg, tcflush};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Ctrl-C, from now on.
pub fn interrupts() -> io::Result<Signal> {
    signal(SignalKind::interrupt())
}

/// Ready once the process is told to end, from now on.
pub fn told_to_end() -> io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut terminate) = (interrupts()?, signal(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Not `exit`: in the process of Node.js or Python that would take apart what their threads still use.
pub fn end_now(status: i32) -> ! {
    // SAFETY: it has no precondition.
    unsafe { nix::libc::_exit(status) }
}

/// Leaves out what was typed and is not read yet.
pub fn forget_input() {
    _ = tcflush(io::stdin(), FlushArg::TCIFLUSH);
}

/// What has the system's shell run `line`.
pub fn shell(line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", line]);
    shell
}
