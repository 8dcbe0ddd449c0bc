//! The command line tool of Quorumlite. `quorumlite --help` says what it does, `docs/shell.md` tells more.
//!
//! [`args`] is what can be said, [`node_options`] how a node is opened, [`failure`] how a command ends. Each command
//! has a file of its own; the shell has a folder.

mod args;
mod check;
mod data;
mod failure;
mod node_options;
mod overview;
mod recover;
mod run;
mod serve;
mod shell;
mod stores;

use std::io::Write;

use clap::{CommandFactory, Parser};

use args::{Cli, Command};
use failure::Failure;

fn main() {
    let cli = Cli::parse();
    let json = cli.json;
    let status = match carry_out(cli) {
        Ok(()) => 0,
        Err(failure) => {
            failure.tell(json);
            failure.status()
        }
    };
    // Not by returning: a thread that still waits for standard input would be waited for.
    std::process::exit(status);
}

fn carry_out(cli: Cli) -> Result<(), Failure> {
    let json = cli.json;
    match cli.command {
        Command::Shell(shell) => shell::start(shell, json),
        Command::Serve(serve) => serve::serve(serve, json),
        Command::Backup(backup) => data::backup(backup, json),
        Command::Dump(dump) => data::dump(dump),
        Command::Load(load) => data::load(load, json),
        Command::Restore(restore) => stores::restore(restore, json),
        Command::Status(status) => overview::status(status, json),
        Command::Members(members) => overview::members(members, json),
        Command::Check { dir } => check::check(&dir, json),
        Command::Recover { dir, yes } => recover::recover(&dir, yes, json),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "quorumlite", &mut script);
            Ok(std::io::stdout().write_all(&script)?)
        }
    }
}
