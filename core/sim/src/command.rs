//! The command line.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use quorumlite::simulation::{IS_SUPPORTED, InjectedBug};
use tracing::Level;

use crate::bug_search;
use crate::campaign::{self, Campaign};
use crate::plan::Sickness;
use crate::run::Run;

/// Simulates a Quorumlite cluster deterministically in one process.
#[derive(Parser)]
enum Command {
    /// Runs many seeds, and prints those that fail.
    Run {
        /// The number of seeds.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        first: u64,
        /// Runs each seed twice and fails if the runs differ.
        #[arg(long)]
        twice: bool,
        /// A bug to inject into all nodes.
        #[arg(long, value_parser = bug)]
        bug: Option<InjectedBug>,
    },
    /// Runs one seed and prints its trace.
    Replay {
        seed: u64,
        /// A bug to inject into all nodes.
        #[arg(long, value_parser = bug)]
        bug: Option<InjectedBug>,
        /// Injects only this fault, into the seed's cluster.
        #[arg(long)]
        only: Option<Sickness>,
        /// Also prints what the nodes log: error, warn, info, debug or trace.
        #[arg(long)]
        log: Option<Level>,
    },
    /// Injects each bug in turn and prints how many seeds it takes to find.
    Bugs {
        /// Fail if a bug is not found within this many seeds, not counting skipped ones.
        #[arg(long, default_value_t = 2000)]
        seeds: usize,
        /// The bugs to inject (default: all).
        #[arg(value_parser = bug)]
        only: Vec<InjectedBug>,
    },
    /// Runs one seed in this process.
    #[command(hide = true)]
    Seed {
        seed: u64,
        root: PathBuf,
        core: usize,
        #[arg(long, value_parser = bug)]
        bug: Option<InjectedBug>,
        #[arg(long)]
        only: Option<Sickness>,
        #[arg(long)]
        trace: bool,
        #[arg(long)]
        log: Option<Level>,
    },
}

fn bug(name: &str) -> Result<InjectedBug, String> {
    let all = || InjectedBug::ALL.iter().map(|(bug, _)| *bug);
    let found = all().find(|bug| format!("{bug:?}").eq_ignore_ascii_case(name));
    found.ok_or_else(|| format!("expected one of {:?}", all().collect::<Vec<_>>()))
}

/// Runs the command given on the command line.
pub fn main() -> ExitCode {
    if !IS_SUPPORTED {
        eprintln!(
            "a release build cannot be simulated: build with --profile sim, as `make sim` does"
        );
        return ExitCode::FAILURE;
    }
    let passed = match Command::parse() {
        Command::Run { seeds, first, twice, bug } => {
            Campaign { bug, twice }.report(first..first.saturating_add(seeds))
        }
        Command::Replay { seed, bug, only, log } => campaign::replay(seed, bug, only, log),
        Command::Bugs { seeds, only } => bug_search::find_bugs(seeds, &only),
        Command::Seed { seed, root, core, bug, only, trace, log } => {
            Run { seed, bug, only, root, core, shows_trace: trace, log }.start()
        }
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
