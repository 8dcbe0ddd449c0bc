//! The command line tool, which `npx quorumlite` runs.

use napi_derive::napi;

/// Runs the tool with these arguments on this thread, and returns its exit status. The process is
/// the tool's from now on.
#[napi]
pub fn run_tool(args: Vec<String>) -> i32 {
    // Restore the default handlers: Node.js's would exit while the tool is closing its node. On
    // Windows the newest handler already runs first.
    #[cfg(unix)]
    for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGUSR1, libc::SIGXFSZ] {
        // SAFETY: no function is installed.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    quorumlite_cli::main(args.into_iter().map(Into::into))
}
