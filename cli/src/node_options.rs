//! [`NodeOptions`]: how a command opens its node, and with what.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorumlite::{Config, Consistency, Error, Result, Role};

/// Has the secret where no option names a file.
const SECRET: &str = "QUORUMLITE_SECRET";

/// The options of [`Config`], under the names that they have in every language.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options of the node")]
pub struct NodeOptions {
    /// Take part in a cluster: listen here for the other nodes.
    #[arg(long, value_name = "HOST:PORT", hide_short_help = true)]
    pub listen: Option<String>,
    /// Where the others reach this node, if that is another address.
    #[arg(long, value_name = "HOST:PORT", hide_short_help = true)]
    advertise: Option<String>,
    /// Members of the cluster to join.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', hide_short_help = true)]
    join: Vec<String>,
    /// All first nodes of a new cluster, the same list on each.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', hide_short_help = true)]
    peers: Vec<String>,
    /// The name of this node in its cluster.
    #[arg(long, value_name = "ID", hide_short_help = true)]
    node_id: Option<String>,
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
    /// Send everything in the clear, also beyond this machine.
    #[arg(long, hide_short_help = true)]
    insecure: bool,
    /// Say on the local network where this node is.
    #[arg(long, hide_short_help = true)]
    announce: bool,
    /// `voter`, or `learner` for a copy that never votes. Who is a member already stays what it is, and who joins is a
    /// learner; but `quorumlite serve` opens voters.
    #[arg(long, value_name = "ROLE", hide_short_help = true)]
    pub role: Option<Role>,
    /// A label for what fails together with this node.
    #[arg(long, value_name = "LABEL", hide_short_help = true)]
    failure_domain: Option<String>,
    /// How many members vote in the cluster that this node begins.
    #[arg(long, value_name = "COUNT", hide_short_help = true)]
    voters: Option<u32>,
    /// An SQLite file with whose content an empty directory begins.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub boot: Option<PathBuf>,
    /// Let no other command attach to this node.
    #[arg(long, hide_short_help = true)]
    no_socket: bool,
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
        let mut config = Config::new(dir).join(&self.join).peers(&self.peers);
        config = config.insecure(self.insecure).announce(self.announce).socket(!self.no_socket);
        if let Some(secret) = self.secret()? {
            config = config.secret(secret);
        }
        if let (Some(ca), Some(cert), Some(key)) = (&self.ca, &self.cert, &self.key) {
            config = config.certificates(ca, cert, key);
        }
        let text = |config, value: &Option<String>, set: fn(Config, String) -> Config| match value {
            Some(value) => set(config, value.clone()),
            None => config,
        };
        config = text(config, &self.listen, Config::listen);
        config = text(config, &self.advertise, Config::advertise);
        config = text(config, &self.node_id, Config::node_id);
        config = text(config, &self.failure_domain, Config::failure_domain);
        config = match self.role {
            Some(role) => config.role(role),
            // Its node ends with the command: as a voter it would be missed.
            None if self.peers.is_empty() && !self.join.is_empty() => {
                config.keep_role().role(Role::Learner)
            }
            None => config.keep_role(),
        };
        if let Some(voters) = self.voters {
            config = config.voters(voters);
        }
        if let Some(boot) = &self.boot {
            config = config.boot(boot);
        }
        if let Some(consistency) = self.consistency {
            config = config.consistency(consistency);
        }
        if let Some(timeout) = self.timeout {
            config = config.timeout(timeout);
        }
        self.stores.add_to(config)
    }

    /// Whether any of them says how the node is to be, which one that runs is already.
    pub fn are_for_opening(&self) -> bool {
        let texts = [&self.listen, &self.advertise, &self.node_id, &self.failure_domain];
        texts.iter().any(|text| text.is_some())
            || [&self.secret_file, &self.ca, &self.boot].iter().any(|file| file.is_some())
            || !(self.join.is_empty() && self.peers.is_empty())
            || self.insecure
            || self.announce
            || self.no_socket
            || self.role.is_some()
            || self.voters.is_some()
            || self.stores.are_given()
    }

    fn secret(&self) -> Result<Option<String>> {
        let Some(file) = &self.secret_file else {
            // It may stand in the environment of all commands, also of those that need none.
            let wanted = self.listen.is_some() && self.ca.is_none();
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
