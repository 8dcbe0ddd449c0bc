//! Signals, terminal and system shell on Windows. `system.rs` has the same interface.

use std::io;
use std::os::windows::io::AsRawHandle;
use std::os::windows::process::CommandExt;
use std::process::Command;

use tokio::signal::windows::{CtrlC, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};
use windows_sys::Win32::System::Console::FlushConsoleInputBuffer;
use windows_sys::Win32::System::Threading::{GetCurrentProcess, TerminateProcess};

/// Starts listening for Ctrl-C.
pub fn interrupts() -> io::Result<CtrlC> {
    ctrl_c()
}

/// Installs the signal handlers and returns a future that completes on a shutdown signal.
pub fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = ctrl_c()?;
    let mut broken = ctrl_break()?;
    let mut closed = ctrl_close()?;
    let mut shut_down = ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = broken.recv() => {}
            _ = closed.recv() => {}
            _ = shut_down.recv() => {}
        }
    })
}

/// Skips exit handlers, which in Node.js or Python would free state that other threads still use.
pub fn exit_now(status: i32) -> ! {
    // SAFETY: neither has a precondition.
    unsafe { TerminateProcess(GetCurrentProcess(), status.cast_unsigned()) };
    std::process::abort()
}

/// Discards unread terminal input.
pub fn discard_input() {
    // SAFETY: a handle that is not a console only causes an error.
    unsafe { FlushConsoleInputBuffer(io::stdin().as_raw_handle()) };
}

/// A command that runs `line` in the system shell.
pub fn shell(line: &str) -> Command {
    let mut shell = Command::new("cmd");
    // With /S, cmd strips only the outer quotes.
    shell.raw_arg(format!("/S /C \"{line}\""));
    shell
}
