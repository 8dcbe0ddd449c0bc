//! The command line.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use quorumlite::simulation::{IS_POSSIBLE, Mistake};
use tracing::Level;

use crate::campaign::{self, Campaign};
use crate::run::Run;

/// A whole Quorumlite cluster in one process, from one seed.
#[derive(Parser)]
enum Command {
    /// Runs many seeds, and prints those that fail.
    Run {
        /// How many.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// The first of them.
        #[arg(long, default_value_t = 0)]
        first: u64,
        /// Runs each one twice, and fails it where the two runs differ.
        #[arg(long)]
        twice: bool,
        /// A mistake that all nodes make.
        #[arg(long, value_parser = mistake)]
        mistake: Option<Mistake>,
    },
    /// Runs one seed, and prints all that happens.
    Replay {
        seed: u64,
        /// A mistake that all nodes make.
        #[arg(long, value_parser = mistake)]
        mistake: Option<Mistake>,
        /// Also prints what the nodes log: error, warn, info, debug or trace.
        #[arg(long)]
        log: Option<Level>,
    },
    /// Switches mistakes on, one after the other, and prints how many seeds it takes to find each.
    Mistakes {
        /// One that is not found within so many fails.
        #[arg(long, default_value_t = 2000)]
        seeds: u64,
        /// Only these.
        #[arg(value_parser = mistake)]
        only: Vec<Mistake>,
    },
    /// The process of one seed.
    #[command(hide = true)]
    Seed {
        seed: u64,
        root: PathBuf,
        core: usize,
        #[arg(long, value_parser = mistake)]
        mistake: Option<Mistake>,
        #[arg(long)]
        trace: bool,
        #[arg(long)]
        log: Option<Level>,
    },
}

fn mistake(name: &str) -> Result<Mistake, String> {
    let all = || Mistake::ALL.iter().map(|(mistake, _)| *mistake);
    let found = all().find(|mistake| format!("{mistake:?}").eq_ignore_ascii_case(name));
    found.ok_or_else(|| format!("take one of {:?}", all().collect::<Vec<_>>()))
}

/// Does what the arguments of this process say.
pub fn main() -> ExitCode {
    if !IS_POSSIBLE {
        eprintln!(
            "a release build cannot be simulated: build with --profile sim, as `make sim` does"
        );
        return ExitCode::FAILURE;
    }
    let passed = match Command::parse() {
        Command::Run { seeds, first, twice, mistake } => {
            Campaign { seeds: first..first.saturating_add(seeds), mistake, twice }.report()
        }
        Command::Replay { seed, mistake, log } => campaign::replay(seed, mistake, log),
        Command::Mistakes { seeds, only } => campaign::find_mistakes(seeds, &only),
        Command::Seed { seed, root, core, mistake, trace, log } => {
            Run { seed, mistake, root, core, shows_trace: trace, log }.start()
        }
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
