//! Quorumlite's command line tool. See `quorumlite --help` and `docs/reference/shell.md`.
//!
//! `args` parses the command line, `connect` opens or attaches to the node, and `failure` maps
//! errors to exit statuses. The other modules implement the commands.

mod adopt;
mod args;
mod bench;
mod changes;
mod check;
mod command_line;
mod connect;
mod console;
mod data;
mod database;
mod databases;
mod discovery;
mod duration;
mod environment;
mod failure;
mod feeds;
#[cfg(target_os = "linux")]
mod files;
mod generated;
mod health;
mod list;
mod maintenance;
mod manual;
mod membership;
mod mode;
mod node_options;
mod output;
mod overview;
#[cfg(feature = "http")]
mod password;
mod paths;
mod recover;
mod restore;
mod run;
mod runtime;
mod serve;
mod shell;
mod size;
mod stores;
#[cfg_attr(windows, path = "system_windows.rs")]
mod system;
mod tokens;

use std::ffi::OsString;

use clap::Parser;

use command_line::{Cli, Command};
use failure::Failure;

/// Runs the tool with `arguments` (without the program name) and returns the exit status.
///
/// It assumes that it owns the process: call it on the main thread, with SIGPIPE ignored and no
/// handler for SIGINT or SIGTERM, and exit afterwards.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> i32 {
    let arguments: Vec<_> = std::iter::once("quorumlite".into()).chain(arguments).collect();
    let json = arguments.iter().take_while(|a| *a != "--").any(|a| a == "--json");
    let done = std::panic::catch_unwind(|| {
        match Cli::try_parse_from(shell::flags::normalize(arguments)) {
            Ok(cli) => dispatch(cli),
            Err(wrong) if json && wrong.use_stderr() => {
                Err(Failure::usage(wrong.to_string().trim_start_matches("error: ").trim_end()))
            }
            Err(text) => {
                _ = text.print();
                Err(Failure::Ended(text.exit_code()))
            }
        }
    });
    match done.unwrap_or(Err(Failure::Ended(PANIC))) {
        Ok(()) => 0,
        Err(failure) => {
            failure.report(json);
            failure.status()
        }
    }
}

/// Rust's exit status after a panic.
const PANIC: i32 = 101;

fn dispatch(cli: Cli) -> Result<(), Failure> {
    environment::check_variables()?;
    #[cfg(feature = "http")]
    quorumlite_http::install();
    let json = cli.json;
    match cli.command {
        Command::Shell(shell) => shell::start(shell, json),
        Command::Run(args) => run::run(args, json),
        Command::Move { dir, member } => run::move_command::move_application(&dir, member, json),
        Command::Adopt { dir } => adopt::adopt(&dir, json),
        Command::Reject { dir } => adopt::reject(&dir, json),
        #[cfg(target_os = "linux")]
        Command::Files(args) => files::files(args, json),
        Command::Serve(serve) => serve::serve(serve, json),
        Command::Console { port, node } => console::console(node, port, json),
        #[cfg(feature = "http")]
        Command::HashPassword => password::hash_password(json),
        Command::Health { dir, can_stop, ready, timeout } => {
            health::health(&dir, can_stop, ready, timeout, json)
        }
        Command::Backup(backup) => data::backup(backup, json),
        Command::Dump { database, node } => data::dump(node, &database, json),
        Command::Load(load) => data::load(load, json),
        Command::Restore(restore) => restore::restore(restore, json),
        Command::Verify(verify) => restore::verify(verify, json),
        Command::Changes(changes) => changes::changes(changes),
        Command::Databases(args) => databases::databases(args, json),
        Command::Feeds(feeds) => feeds::feeds(feeds, json),
        Command::Tokens(tokens) => tokens::tokens(tokens, json),
        Command::Status(status) => overview::status(status, json),
        Command::Members(members) => overview::members(members, json),
        Command::Check { dir } => check::check(&dir, json),
        Command::Recover { dir, yes } => recover::recover(&dir, yes, json),
        Command::AcceptMove { dir } => recover::accept_move(&dir, json),
        Command::Remove { member, force } => membership::remove(member, force, json),
        Command::Promote(member) => membership::promote(member, json),
        Command::RotateBackupKey(args) => restore::rotate_key(args, json),
        Command::Transfer(transfer) => membership::transfer(transfer, json),
        Command::Bench(bench) => bench::bench(bench, json),
        Command::Completions { shell } => manual::completions(shell, json),
        Command::Man { dir } => manual::man(dir.as_deref(), json),
    }
}
