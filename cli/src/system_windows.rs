//! Signals, the terminal and the system's shell, as Windows has them. `system.rs` has the same names.

use std::io;
use std::os::windows::io::AsRawHandle;
use std::os::windows::process::CommandExt;
use std::process::Command;

use tokio::signal::windows::{CtrlC, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};
use windows_sys::Win32::System::Console::FlushConsoleInputBuffer;
use windows_sys::Win32::System::Threading::{GetCurrentProcess, TerminateProcess};

/// Ctrl-C, from now on.
pub fn interrupts() -> io::Result<CtrlC> {
    ctrl_c()
}

/// Ready once the process is told to end, from now on.
pub fn told_to_end() -> io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut broken) = (ctrl_c()?, ctrl_break()?);
    let (mut closed, mut shut_down) = (ctrl_close()?, ctrl_shutdown()?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = broken.recv() => {}
            _ = closed.recv() => {}
            _ = shut_down.recv() => {}
        }
    })
}

/// Not `exit`: in the process of Node.js or Python that would take apart what their threads still use.
pub fn end_now(status: i32) -> ! {
    // SAFETY: neither has a precondition.
    unsafe { TerminateProcess(GetCurrentProcess(), status.cast_unsigned()) };
    std::process::abort()
}

/// Leaves out what was typed and is not read yet.
pub fn forget_input() {
    // SAFETY: of a handle that is no console's it only says so.
    unsafe { FlushConsoleInputBuffer(io::stdin().as_raw_handle()) };
}

/// What has the system's shell run `line`.
pub fn shell(line: &str) -> Command {
    let mut shell = Command::new("cmd");
    // With /S it takes the outer quotes away, and leaves all else as it is.
    shell.raw_arg(format!("/S /C \"{line}\""));
    shell
}
