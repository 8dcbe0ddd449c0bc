//! [`NodeOptions`]: how a command opens its node, and with what.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorumlite::{Config, Consistency, Error, Result, Role};

use crate::generated::Flags;

/// Has the secret where no option names a file.
const SECRET: &str = "QUORUMLITE_SECRET";

/// The options of [`Config`], under the names that they have in every language.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options of the node")]
pub struct NodeOptions {
    #[command(flatten)]
    pub flags: Flags,
    /// A file with the secret that all nodes share. Otherwise it is taken from the environment: QUORUMLITE_SECRET.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    secret_file: Option<PathBuf>,
    /// Certificates of your own in place of a secret: that of the authority (PEM).
    #[arg(long, value_name = "FILE", requires_all = ["cert", "key"], hide_short_help = true)]
    ca: Option<PathBuf>,
    /// This node's certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "ca", hide_short_help = true)]
    cert: Option<PathBuf>,
    /// Its private key (PEM).
    #[arg(long, value_name = "FILE", requires = "ca", hide_short_help = true)]
    key: Option<PathBuf>,
    /// `voter`, or `learner` for a copy that never votes. Who is a member already stays what it is, and who joins is a
    /// learner; but `quorumlite serve` opens voters.
    #[arg(long, value_name = "ROLE", hide_short_help = true)]
    pub role: Option<Role>,
    /// How fresh reads are: `none`, `session`, `weak`, `linearizable` or `strong`.
    #[arg(long, value_name = "LEVEL", hide_short_help = true)]
    pub consistency: Option<Consistency>,
    /// How long opening and each statement may take.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, hide_short_help = true)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub stores: crate::stores::StoreOptions,
}

impl NodeOptions {
    /// What the library takes.
    ///
    /// # Errors
    /// `Config` for a file with a secret that cannot be read. The rest is checked when the node is opened.
    pub fn config(&self, dir: &Path) -> Result<Config> {
        let mut config = self.flags.add_to(Config::new(dir));
        if let Some(secret) = self.secret()? {
            config = config.secret(secret);
        }
        if let (Some(ca), Some(cert), Some(key)) = (&self.ca, &self.cert, &self.key) {
            config = config.certificates(ca, cert, key);
        }
        config = match self.role {
            Some(role) => config.role(role),
            // Its node ends with the command: as a voter it would be missed.
            None if self.flags.peers.is_none() && self.flags.join.is_some() => {
                config.keep_role().role(Role::Learner)
            }
            None => config.keep_role(),
        };
        if let Some(consistency) = self.consistency {
            config = config.consistency(consistency);
        }
        if let Some(timeout) = self.timeout {
            config = config.timeout(timeout);
        }
        self.stores.add_to(config)
    }

    /// Whether any option was given that cannot apply to a node that is already running.
    pub fn are_for_opening(&self) -> bool {
        self.flags != Flags::default()
            || self.secret_file.is_some()
            || self.ca.is_some()
            || self.role.is_some()
            || self.stores.are_given()
    }

    fn secret(&self) -> Result<Option<String>> {
        let Some(file) = &self.secret_file else {
            // It may stand in the environment of all commands, also of those that need none.
            let wanted = self.flags.listen.is_some() && self.ca.is_none();
            return Ok(std::env::var(SECRET).ok().filter(|_| wanted));
        };
        let secret = std::fs::read_to_string(file).map_err(|e| {
            let message = format!("--secret-file {} cannot be read: {e}", file.display());
            Error::config("CONFIG_SECRET", message)
        })?;
        Ok(Some(secret.trim_end_matches(['\r', '\n']).to_string()))
    }
}

/// A time as it is written on the command line.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().and_then(|s| Duration::try_from_secs_f64(s).ok());
    seconds.ok_or_else(|| "a number of seconds is needed, such as 2.5".to_string())
}
