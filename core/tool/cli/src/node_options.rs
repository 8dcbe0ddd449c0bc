//! [`NodeOptions`]: the options for opening a node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorumlite::{Config, Consistency, Error, Result, Role};

use crate::duration::seconds;
use crate::generated::Flags;

/// The environment variable used if `--secret-file` is absent.
const SECRET: &str = "QUORUMLITE_SECRET";
/// The same for `--token-file`.
const TOKEN: &str = "QUORUMLITE_TOKEN";

/// The options of [`Config`], under the names that they have in every language.
#[derive(Debug, Args)]
#[command(next_help_heading = "Node options")]
pub struct NodeOptions {
    #[command(flatten)]
    pub flags: Flags,
    /// A file with the secret that all nodes share. Otherwise it is taken from the environment:
    /// QUORUMLITE_SECRET.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    secret_file: Option<PathBuf>,
    /// A file with another secret that peers may present, during a rotation. May be repeated.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    accepted_secret_file: Vec<PathBuf>,
    /// A file with this device's token. Otherwise it is taken from the environment:
    /// QUORUMLITE_TOKEN.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    token_file: Option<PathBuf>,
    /// A file with the secret of the webhook credential NAME. May be repeated.
    #[arg(long, value_name = "NAME=FILE", hide_short_help = true)]
    credential_file: Vec<String>,
    /// The certificate authority (PEM), to use certificates instead of a secret.
    #[arg(long, value_name = "FILE", requires_all = ["cert", "key"], hide_short_help = true)]
    ca: Option<PathBuf>,
    /// This node's certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "ca", hide_short_help = true)]
    cert: Option<PathBuf>,
    /// Its private key (PEM).
    #[arg(long, value_name = "FILE", requires = "ca", hide_short_help = true)]
    key: Option<PathBuf>,
    /// `voter`, or `learner` for a replica that never votes. By default a member keeps its role and
    /// a joining node is a learner, except that `quorumlite serve` defaults to voter.
    #[arg(long, value_name = "ROLE", hide_short_help = true)]
    pub role: Option<Role>,
    /// How fresh reads are: `none`, `session`, `acknowledged` or `linearizable`.
    #[arg(long, value_name = "LEVEL", hide_short_help = true)]
    pub consistency: Option<Consistency>,
    /// How long opening and each statement may take.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, hide_short_help = true)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub stores: crate::stores::StoreOptions,
}

impl NodeOptions {
    /// Builds the library's configuration.
    ///
    /// # Errors
    /// `Config` if a secret file is unreadable. Other options are checked when the node opens.
    pub fn config(&self, dir: &Path) -> Result<Config> {
        self.config_as(dir, self.role)
    }

    /// As [`NodeOptions::config`], with another `role`.
    pub fn config_as(&self, dir: &Path, role: Option<Role>) -> Result<Config> {
        let mut config = self.flags.add_to(Config::new(dir));
        if config.url.is_some() {
            let message = "the command needs a data directory and flags, not a URL. If a folder \
                           really has this name, put ./ before it";
            return Err(quorumlite::Error::invalid(message));
        }
        if let Some(secret) = self.secret()? {
            config = config.secret(secret);
        }
        if let Some(token) = self.token()? {
            config = config.token(token);
        }
        let files = self.accepted_secret_file.iter();
        let accepted = files.map(|file| read_secret("--accepted-secret-file", file));
        config = config.accepted_secrets(accepted.collect::<Result<Vec<_>>>()?);
        let credentials = self.credential_file.iter().map(|argument| read_credential(argument));
        config = config.credentials(credentials.collect::<Result<_>>()?);
        if let (Some(ca), Some(cert), Some(key)) = (&self.ca, &self.cert, &self.key) {
            config = config.certificates(ca, cert, key);
        }
        config = match role {
            Some(role) => config.role(role),
            // The node exits with the command, so it must not count towards the quorum.
            None if self.flags.peers.is_none() && self.flags.join.is_some() => {
                config.keep_role().role(Role::Learner)
            }
            None => config.keep_role(),
        };
        // An operator must be able to look at a node that cannot reach the others.
        config = config.consistency(self.consistency.unwrap_or(Consistency::Session));
        if let Some(timeout) = self.timeout {
            config = config.timeout(timeout);
        }
        self.stores.add_to(config)
    }

    /// Whether any option was given that cannot apply to a node that is already running.
    pub fn are_for_opening(&self) -> bool {
        self.flags != Flags::default()
            || self.secret_file.is_some()
            || self.token_file.is_some()
            || !self.accepted_secret_file.is_empty()
            || !self.credential_file.is_empty()
            || self.ca.is_some()
            || self.role.is_some()
            || self.stores.are_given()
    }

    fn token(&self) -> Result<Option<String>> {
        let Some(file) = &self.token_file else {
            let dials_out = self.flags.listen.is_none() && self.flags.join.is_some();
            return Ok(std::env::var(TOKEN).ok().filter(|token| dials_out && !token.is_empty()));
        };
        read_secret("--token-file", file).map(Some)
    }

    fn secret(&self) -> Result<Option<String>> {
        let Some(file) = &self.secret_file else {
            // The variable may be set globally, even for commands that need no secret.
            let is_networked = self.flags.listen.is_some() || self.flags.join.is_some();
            let wanted = is_networked && self.ca.is_none() && self.token()?.is_none();
            return Ok(std::env::var(SECRET).ok().filter(|_| wanted));
        };
        read_secret("--secret-file", file).map(Some)
    }
}

fn read_credential(argument: &str) -> Result<(String, String)> {
    // Do not quote an argument that is the secret itself by mistake.
    let (name, file) = argument
        .split_once('=')
        .filter(|(_, file)| !file.starts_with("whsec_"))
        .ok_or_else(|| Error::invalid("--credential-file takes NAME=FILE"))?;
    Ok((name.to_owned(), read_secret("--credential-file", Path::new(file))?))
}

fn read_secret(flag: &str, file: &Path) -> Result<String> {
    let secret = std::fs::read_to_string(file)
        .map_err(|e| Error::invalid(format!("{flag} {} cannot be read: {e}", file.display())))?;
    Ok(secret.trim_end_matches(['\r', '\n']).to_string())
}
