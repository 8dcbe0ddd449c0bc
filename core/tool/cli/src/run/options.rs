//! The options of the node and of the application's connections, from the environment.

use std::path::Path;

use clap::{Args, Command, FromArgMatches};
use quorumlite::{Config, Consistency, Error, Role};

use super::args::RunArgs;
use crate::discovery::DiscoveryArgs;
use crate::environment::with_variable;
use crate::failure::Failure;
use crate::node_options::NodeOptions;
use crate::serve::DEFAULT_TIMEOUT;

/// Each option NAME comes from `QUORUMLITE_NAME`.
#[derive(Args)]
pub struct Variables {
    #[command(flatten)]
    pub node: NodeOptions,
    #[command(flatten)]
    pub discovery: DiscoveryArgs,
}

impl Variables {
    /// # Errors
    /// A usage error if a variable is malformed.
    pub fn read() -> Result<Variables, Failure> {
        refuse_unread()?;
        let command = Variables::augment_args(Command::new("quorumlite")).mut_args(with_variable);
        let matches = command.try_get_matches_from(["quorumlite"]);
        let mut variables = matches.and_then(|m| Variables::from_arg_matches(&m)).map_err(|e| {
            let text = e.to_string();
            let reason = text.trim_start_matches("error: ").split("\n\n").next();
            Failure::usage(format!("check the QUORUMLITE_* variables: {}", reason.unwrap_or(&text)))
        })?;
        variables.node.timeout.get_or_insert(DEFAULT_TIMEOUT);
        Ok(variables)
    }

    /// The variables that only the node needs. Some have secrets, or URLs with credentials, and a
    /// `run` within the command would refuse the others without those.
    #[cfg(target_os = "linux")]
    pub fn of_node() -> Vec<String> {
        const SECRETS: [&str; 4] = ["SECRET", "TOKEN", "BACKUP_KEY", "BACKUP_OLD_KEYS"];
        const SHARED: [&str; 3] = ["NODE_ID", "TIMEOUT", "CONSISTENCY"];
        let command = Variables::augment_args(Command::new("quorumlite"));
        let options = command.get_arguments().map(|arg| arg.get_id().as_str().to_uppercase());
        let own = options.filter(|name| !SHARED.contains(&name.as_str()));
        own.chain(SECRETS.map(String::from)).map(|name| format!("QUORUMLITE_{name}")).collect()
    }

    /// `stays` is false for a node that exits with a short command, and so joins without a vote.
    pub fn config(&self, dir: &Path, stays: bool) -> quorumlite::Result<Config> {
        // A dial-out replica must ask for its role, so that a forgotten `listen` is an error.
        let is_voter = stays || self.node.flags.listen.is_none();
        self.node.config_as(dir, self.node.role.or(is_voter.then_some(Role::Voter)))
    }

    /// The options of the application's connections, without a fence.
    pub fn of_connections(&self) -> quorumlite::tool::files::Options {
        quorumlite::tool::files::Options {
            timeout: self.node.timeout.unwrap_or(DEFAULT_TIMEOUT),
            consistency: self.node.consistency.unwrap_or(Consistency::Acknowledged),
            fence: None,
        }
    }
}

/// Refuses a variable for an option of `run` itself. Those are not read from the environment, which
/// jobs and nested commands share. A script may pass the variable as the flag.
fn refuse_unread() -> quorumlite::Result<()> {
    let is_given = |flag: &str| {
        std::env::args_os().any(|arg| arg.to_string_lossy().split('=').next() == Some(flag))
    };
    let run = RunArgs::augment_args(Command::new("run"));
    for long in run.get_arguments().filter_map(clap::Arg::get_long) {
        let name = format!("QUORUMLITE_{}", long.replace('-', "_").to_uppercase());
        let flag = format!("--{long}");
        if std::env::var_os(&name).is_some_and(|value| !value.is_empty()) && !is_given(&flag) {
            return Err(Error::invalid(format!(
                "{name} is not read from the environment: unset it, and pass {flag} to `run`"
            )));
        }
    }
    Ok(())
}
