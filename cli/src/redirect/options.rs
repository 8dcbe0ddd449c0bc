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

/// Whether the database at `position` (from 0) is configured as a member of a cluster.
pub fn is_member(position: usize) -> bool {
    is_set(&variable("LISTEN", position))
}

/// # Errors
/// `CONFIG_REDIRECT` if a variable is malformed or missing, and other `Config` errors.
pub fn config(dir: &Path, position: usize) -> Result<Config> {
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
    let matches = command.try_get_matches_from(["quorumlite"]);
    let mut options = matches.and_then(|m| NodeOptions::from_arg_matches(&m)).map_err(|e| {
        let text = e.to_string();
        let reason = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        invalid(format!("check the QUORUMLITE_* variables: {reason}"))
    })?;
    options.timeout.get_or_insert(DEFAULT_TIMEOUT);
    options.role.get_or_insert(Role::Voter);
    let config = options.config(dir)?;
    config.validate().map(|()| config)
}

fn variable(option: &str, position: usize) -> String {
    let own = format!("QUORUMLITE_{}_{option}", position + 1);
    if env::var_os(&own).is_some() { own } else { format!("QUORUMLITE_{option}") }
}

fn is_set(variable: &str) -> bool {
    env::var_os(variable).is_some_and(|value| !value.is_empty())
}
