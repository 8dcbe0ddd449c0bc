//! The command line tool, which `npx quorumlite` runs.

use napi_derive::napi;

/// Runs the tool with these arguments on this thread, and gives its exit status. The process is the tool's from now on.
#[napi]
pub fn run_tool(arguments: Vec<String>) -> i32 {
    // As in a program of its own: the handlers of Node.js would end it in the middle of closing its node. On
    // Windows the handler that came last is asked first.
    #[cfg(unix)]
    for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGUSR1, libc::SIGXFSZ] {
        // SAFETY: no function is installed.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    quorumlite_cli::main(arguments.into_iter().map(Into::into))
}
