//! The options of a redirected database, from the environment.
//!
//! Each database is a cluster of its own. For the second one, `QUORUMLITE_2_NAME` overrides
//! `QUORUMLITE_NAME`, and so on.

use std::env;
use std::path::Path;

use clap::{Args, Command, FromArgMatches};
use quorumlite::{Config, Result, Role};

use super::invalid;
use crate::environment::with_named_variable;
use crate::node_options::NodeOptions;
use crate::serve::DEFAULT_TIMEOUT;

/// Options that would mix up two databases if they had the same value.
const UNSHARED: [&str; 9] = [
    "LISTEN",
    "ADVERTISE",
    "JOIN",
    "PEERS",
    "HTTP",
    "HTTP_ADVERTISE",
    "BOOT",
    "BACKUPS",
    "RESTORE",
];

/// Variables that have no command line flag of the same name.
const WITHOUT_FLAG: [&str; 5] = ["DATABASES", "RUN", "SECRET", "TOKEN", "BACKUP_KEY"];

/// Whether the database at `position` (from 0) is configured as a member of a cluster.
pub fn is_member(position: usize) -> bool {
    is_set(&variable("LISTEN", position))
}

/// Whether that database is configured to look for other members.
pub fn has_peers(position: usize) -> bool {
    ["JOIN", "PEERS"].iter().any(|option| is_set(&variable(option, position)))
}

/// `stays` is false for a node that exits with a short command, and so joins without a vote.
///
/// # Errors
/// `CONFIG_REDIRECT` if a variable is malformed or missing, and other `Config` errors.
pub fn config(dir: &Path, position: usize, stays: bool) -> Result<Config> {
    for option in UNSHARED {
        let shared = format!("QUORUMLITE_{option}");
        if position > 0 && is_set(&shared) && variable(option, position) == shared {
            return Err(invalid(format!(
                "databases cannot share {shared}: set QUORUMLITE_{}_{option} for {}, to an empty \
                 value if it needs none",
                position + 1,
                dir.display()
            )));
        }
    }
    let command = NodeOptions::augment_args(Command::new("quorumlite")).mut_args(|arg| {
        let name = variable(&arg.get_id().as_str().to_uppercase(), position);
        with_named_variable(arg, name)
    });
    check_spelling(&command)?;
    let matches = command.try_get_matches_from(["quorumlite"]);
    let mut options = matches.and_then(|m| NodeOptions::from_arg_matches(&m)).map_err(|e| {
        let text = e.to_string();
        let reason = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        invalid(format!("check the QUORUMLITE_* variables: {reason}"))
    })?;
    options.timeout.get_or_insert(DEFAULT_TIMEOUT);
    // A dial-out replica must ask for its role, so that a forgotten `listen` is an error.
    let is_voter = stays || options.flags.listen.is_none();
    options.role = options.role.or(is_voter.then_some(Role::Voter));
    let config = options.config(dir)?;
    config.validate().map(|()| config)
}

/// Refuses a variable that is one typing error away from an option. Other unknown names are allowed,
/// because Kubernetes defines some for each service called `quorumlite`.
fn check_spelling(command: &Command) -> Result<()> {
    let arguments = command.get_arguments().map(|arg| arg.get_id().as_str().to_uppercase());
    let known: Vec<_> = arguments.chain(WITHOUT_FLAG.map(String::from)).collect();
    for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        let Some(option) = name.strip_prefix("QUORUMLITE_") else { continue };
        let option = option.trim_start_matches(|c: char| c.is_ascii_digit() || c == '_');
        let distances = known.iter().map(|known| (strsim::osa_distance(known, option), known));
        if let Some((1, meant)) = distances.min() {
            let prefix = name.trim_end_matches(option);
            return Err(invalid(format!("{name} is not an option: did you mean {prefix}{meant}?")));
        }
    }
    Ok(())
}

fn variable(option: &str, position: usize) -> String {
    let own = format!("QUORUMLITE_{}_{option}", position + 1);
    if env::var_os(&own).is_some() { own } else { format!("QUORUMLITE_{option}") }
}

fn is_set(variable: &str) -> bool {
    env::var_os(variable).is_some_and(|value| !value.is_empty())
}
