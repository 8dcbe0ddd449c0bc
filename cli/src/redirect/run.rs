//! `quorumlite run`: starts a command with redirection, and monitors its files until it exits.
//!
//! The node runs in the application's process, where a read needs no call to another process.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::Command;

#[cfg(unix)]
use super::signals::{exit_code, run_to_end};
use crate::failure::Failure;

#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// An SQLite file of the application, in addition to those in QUORUMLITE_DATABASES. It need not
    /// exist. May be repeated.
    #[arg(long, value_name = "PATH")]
    database: Vec<PathBuf>,
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

pub fn run(args: RunArgs, json: bool) -> Result<(), Failure> {
    let program = &args.command[0];
    let mut command = Command::new(program);
    command.args(&args.command[1..]).envs(super::install(&args.database)?);
    let status = run_to_end(&mut command).map_err(|e| {
        Failure::usage(format!("cannot run {}: {e}", program.display())).report(json);
        // As in a POSIX shell.
        Failure::Ended(if e.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
    })?;
    super::finish();
    Err(Failure::Ended(exit_code(status)))
}

#[cfg(windows)]
fn run_to_end(command: &mut Command) -> io::Result<std::process::ExitStatus> {
    // The console sends Ctrl-C to the command too, so this process only has to survive it.
    let threads = crate::run::threads().map_err(|e| io::Error::other(e.to_string()))?;
    let _handlers = threads.block_on(async { crate::system::shutdown_signal() })?;
    command.status()
}

#[cfg(windows)]
fn exit_code(status: std::process::ExitStatus) -> i32 {
    status.code().unwrap_or(1)
}
