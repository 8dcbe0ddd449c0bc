//! `quorumlite run`: holds the node of an application's databases, and runs its command.
//!
//! [`held_node`] opens the node, and [`monitor`] checks it ten times a second. In a cluster,
//! [`lifecycle`] waits until this machine may run the command, and [`instance`] runs it until it
//! ends or must stop. Only the fence in the log keeps two instances from writing: everything here
//! decides merely where and when the command runs.

mod alarms;
mod args;
mod command_exit;
#[cfg_attr(not(target_os = "linux"), path = "no_folders.rs")]
mod folders;
#[cfg(feature = "http")]
mod health_route;
mod held_node;
mod hooks;
mod instance;
mod job;
#[cfg_attr(not(target_os = "linux"), path = "no_leftovers.rs")]
mod leftovers;
mod lifecycle;
mod monitor;
pub mod move_command;
mod options;
#[cfg(target_os = "linux")]
mod other_files;
#[cfg(target_os = "linux")]
mod own_sqlite;
mod probe;
#[cfg_attr(windows, path = "windows.rs")]
mod process;
#[cfg(target_os = "linux")]
mod processes;
mod replication;
#[cfg_attr(not(target_os = "linux"), path = "no_root.rs")]
mod root;
pub mod running_file;
#[cfg(target_os = "linux")]
mod signal_sender;
#[cfg(unix)]
mod subreaper;
mod summary;
mod supervisor_file;
#[cfg(target_os = "linux")]
mod unreplicated;
mod writer_rules;

use std::io;
use std::time::Duration;

pub use args::RunArgs;
use held_node::HeldNode;
use lifecycle::Supervisor;
use monitor::Monitor;
use process::{Signals, exit_code};

use crate::failure::{Failure, print_without_blocking};
use crate::runtime::threads;

/// How long opening may take before `run` says that it is waiting.
const QUIET_OPEN: Duration = Duration::from_secs(3);

/// Runs `quorumlite run`. It always ends with a [`Failure`], which carries the exit status.
pub fn run(args: RunArgs, json: bool) -> Result<(), Failure> {
    // A mistyped command must not add a member to a cluster.
    if args.before.is_none() && which::which(&args.command[0]).is_err() {
        let exists = std::path::Path::new(&args.command[0]).is_file();
        let kind = if exists { io::ErrorKind::PermissionDenied } else { io::ErrorKind::NotFound };
        let (message, status) = instance::cannot_run(&args.command[0], &kind.into());
        Failure::usage(message).report(json);
        return Err(Failure::Ended(status));
    }
    let status = threads()?.block_on(async {
        let mut signals = Signals::listen()?;
        #[cfg(feature = "http")]
        let listener = health_route::bind(args.health.as_deref()).await;
        #[cfg(not(feature = "http"))]
        let listener = Ok(());
        let opening = HeldNode::open(&args, listener.as_ref().err());
        let waiting = async {
            if tokio::time::timeout(QUIET_OPEN, signals.stop_requested()).await.is_err() {
                if !args.if_active {
                    say("starting the node: waiting for the other members, or copying data").await;
                }
                signals.stop_requested().await;
            }
        };
        let held = tokio::select! {
            held = opening => held?,
            () = waiting => return Err(Failure::Interrupted),
        };
        let Some(held) = held else { return Ok(None) };
        let monitor = Monitor::start(&held);
        #[cfg(feature = "http")]
        if let Some(listener) = listener
            .ok()
            .flatten()
            .filter(|_| !matches!(held.duty, held_node::Duty::Beside | held_node::Duty::Job(_)))
        {
            health_route::serve(listener, held.node.clone(), &monitor);
        }
        let ended = Supervisor { held: &held, args: &args, monitor, signals }.run().await;
        held.close().await;
        ended
    });
    Err(Failure::Ended(status?.map_or(0, exit_code)))
}

/// Tells the user what `run` is doing.
async fn say(line: impl std::fmt::Display) {
    print_without_blocking(format!("quorumlite: {line}")).await;
}
