//! Checks the options of a [`Config`], and hashes them for comparison with those of other
//! processes.

mod weak_secrets;

use std::collections::BTreeSet;
use std::path::Path;

use quorumlite_base::address::{split_address, validate_node_id};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_base::role::Role;
use quorumlite_base::token::{MAX_LABEL_BYTES, is_valid_label};
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_consensus::Timing;
use quorumlite_transport::local_network::is_local_network;
use quorumlite_transport::srv::is_service;
use quorumlite_transport::{Security, Token};
use sha2::{Digest, Sha256};
use weak_secrets::check_secret;

use super::Config;
use crate::webhook;
use quorumlite_archive::Restore;

/// The longest accepted `timeout`, in seconds (a day).
const MAX_TIMEOUT_SECONDS: f64 = 86_400.0;

/// The longest label of a failure domain, in bytes.
const MAX_LABEL: usize = 64;

impl Config {
    /// How connections are protected.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if `ca`, `cert` and `key` are incomplete or combined with a secret.
    pub(crate) fn security(&self) -> Result<Security> {
        let message = match (&self.security, self.ca.clone(), self.cert.clone(), self.key.clone()) {
            (Security::Secret(secret, _), None, None, None) => {
                return Ok(Security::Secret(secret.clone(), self.accepted_secrets.0.clone()));
            }
            (security, None, None, None) => {
                return Ok(self.token.as_ref().unwrap_or(security).clone());
            }
            (Security::Secret(..), ..) => {
                "secret cannot be combined with ca, cert and key; use one or the other"
            }
            (_, Some(ca), Some(cert), Some(key)) => {
                return Ok(Security::Certificates { ca, cert, key });
            }
            _ => "ca, cert and key must be set together; set all three, or use a secret instead",
        };
        Err(Error::invalid(message))
    }

    /// # Errors
    /// `CONFIG_INVALID` if the token is malformed or does not fit the other options.
    pub(crate) fn parsed_token(&self) -> Result<Option<Token>> {
        let Some(Security::Token(token)) = &self.token else { return Ok(None) };
        let message = if self.security != Security::Plain || self.ca.is_some() {
            "token cannot be combined with a secret or certificates, which a device must not \
             have: remove them"
        } else if self.listen.is_some() || self.join.is_empty() || self.role != Role::Learner {
            "token is only for dial-out replicas: set role=\"learner\" and join, and omit listen"
        } else {
            return token.parse().map(Some);
        };
        Err(Error::invalid(message))
    }

    fn validate_device_label(&self) -> Result<()> {
        match &self.device_label {
            Some(label) if !is_valid_label(label) => Err(Error::invalid(format!(
                "device_label must have at most {MAX_LABEL_BYTES} bytes, and no control characters \
                 such as line breaks"
            ))),
            Some(_) if self.token.is_none() => {
                Err(Error::invalid("device_label is listed with a token: set token, or omit it"))
            }
            _ => Ok(()),
        }
    }

    /// Checks every option by itself and against the others. A URL must have been applied first,
    /// with `driver::apply_url`.
    ///
    /// # Errors
    /// [`ErrorKind::Config`](quorumlite_base::error::ErrorKind::Config) with a message that says
    /// how to fix it.
    pub fn validate(&self) -> Result<()> {
        if let Some(url) = &self.url {
            return Err(url.not_a_directory());
        }
        self.parsed_token()?;
        self.validate_device_label()?;
        let security = self.security()?;
        if self.dir.as_os_str().is_empty() {
            return Err(Error::invalid(
                "the path of the data directory is empty; pass a path such as \"data/n1\"",
            ));
        }
        validate_new_directory(&self.dir)?;
        if let Some(id) = &self.node_id {
            validate_node_id(id)?;
        }
        for (option, timeout) in [("timeout", self.timeout), ("start_timeout", self.start_timeout)]
        {
            let seconds = timeout.as_secs_f64();
            if timeout.is_zero() || seconds > MAX_TIMEOUT_SECONDS {
                return Err(Error::invalid(format!(
                    "{option} must be more than 0 and at most {MAX_TIMEOUT_SECONDS} seconds, not \
                     {seconds}"
                )));
            }
        }
        if !(1.0..=MAX_TIMEOUT_SECONDS).contains(&self.check_interval.as_secs_f64()) {
            return Err(Error::invalid(format!(
                "check_interval must be 1 to {MAX_TIMEOUT_SECONDS} seconds"
            )));
        }
        if !Timing::RANGE.contains(&self.failure_timeout) {
            return Err(Error::invalid(format!(
                "failure_timeout must be {} to {} seconds, not {}",
                Timing::RANGE.start().as_secs(),
                Timing::RANGE.end().as_secs(),
                self.failure_timeout.as_secs_f64()
            )));
        }
        if self.max_log_bytes < 1024 * 1024 {
            return Err(Error::invalid(format!(
                "max_log_bytes must be at least 1048576, not {}",
                self.max_log_bytes
            )));
        }
        match &security {
            Security::Secret(_, accepted) if accepted.iter().any(String::is_empty) => {
                return Err(Error::invalid(
                    "one of accepted_secrets is empty; remove it, or pass a long random string",
                ));
            }
            Security::Secret(secret, _) => check_secret(secret)?,
            Security::Plain | Security::Certificates { .. } | Security::Token(_)
                if !self.accepted_secrets.0.is_empty() =>
            {
                return Err(Error::invalid("accepted_secrets requires secret: set both"));
            }
            _ => {}
        }
        webhook::validate_options(&self.webhooks)?;
        self.http.validate()?;
        self.http.address.iter().try_for_each(|address| validate_address("http", address, true))?;
        self.backups.iter().try_for_each(|backups| backups.validate(&self.dir))?;
        self.restore.iter().try_for_each(Restore::validate)?;
        let is_first = self.join.is_empty() && self.role == Role::Voter;
        if self.restore.is_some() && !is_first {
            return Err(Error::new(
                ErrorCode::ConfigRestore,
                "restore creates a new cluster: leave out join and role, and either use \
                 peers or let the others join this node",
            ));
        }
        if let Some(count) = self.voters {
            VoterPolicy::new(count).validate()?;
        }
        if self.failure_domain.len() > MAX_LABEL {
            return Err(Error::invalid(format!(
                "failure_domain must be at most {MAX_LABEL} bytes long"
            )));
        }
        self.validate_network(security)
    }

    /// Checks the options that connect the node to a cluster.
    fn validate_network(&self, security: Security) -> Result<()> {
        let has_others = self.listen.is_some() || !self.join.is_empty() || !self.peers.is_empty();
        if has_others && TemporaryFolder::is_named(&self.dir) {
            return Err(Error::invalid(
                "an in-memory node must be standalone, because cluster members need durable \
                 storage: leave out listen, join and peers, or use a data directory (for a test, \
                 a temporary one)",
            ));
        }
        let Some(listen) = &self.listen else {
            let is_standalone = !self.is_dial_out();
            for (given, name) in [
                (self.advertise.is_some(), "advertise"),
                (is_standalone && !self.join.is_empty(), "join"),
                (!self.peers.is_empty(), "peers"),
                (is_standalone && security != Security::Plain, "secret or certificates"),
                (is_standalone && self.insecure, "insecure"),
                (self.announce, "announce"),
                (is_standalone && self.role == Role::Learner, "role=\"learner\""),
                (!self.failure_domain.is_empty(), "failure_domain"),
                (self.voters.is_some(), "voters"),
                (self.bootstrap_expect.is_some(), "bootstrap_expect"),
                (self.avoid_leadership, "avoid_leadership"),
            ] {
                if given {
                    return Err(Error::invalid(format!(
                        "{name} requires listen; add listen=\"127.0.0.1:7001\" (an address of \
                             this machine) to take part in a cluster"
                    )));
                }
            }
            return self
                .join
                .iter()
                .try_for_each(|address| self.validate_dialled(address, &security));
        };
        validate_address("listen", listen, true)?;
        if let Some(advertise) = &self.advertise {
            validate_address("advertise", advertise, false)?;
            if split_address(advertise).is_some_and(|(host, _)| is_wildcard(host)) {
                return Err(Error::invalid(format!(
                    "advertise={advertise:?} is a wildcard address, which other nodes cannot \
                         connect to; use the address at which they reach this node"
                )));
            }
        }
        for address in self.join.iter().filter(|address| !is_service(address)) {
            validate_address("join", address, false)?;
        }
        self.validate_peers()?;
        if self.role == Role::Learner && !self.peers.is_empty() {
            return Err(Error::invalid(
                "a learner can only join an existing cluster: set join instead of peers, and \
                 remove its address from peers on the other nodes",
            ));
        }
        if !self.join.is_empty() && !self.peers.is_empty() {
            return Err(Error::invalid(
                "join and peers cannot be combined: set the same peers on the nodes that \
                 bootstrap a cluster, and join on nodes added later",
            ));
        }
        let local_network = self.announce || self.join.iter().any(|a| is_local_network(a));
        if local_network && security == Security::Plain {
            return Err(Error::invalid(
                "discovery on the local network requires authentication, because any host can \
                 respond: add secret= with the output of `openssl rand -hex 32` (the same on \
                 every node), or ca, cert and key",
            ));
        }
        let host = split_address(listen).map(|(host, _)| host).unwrap_or_default();
        if self.advertise.is_none() && is_wildcard(host) {
            return Err(Error::invalid(format!(
                "listen={listen:?} is a wildcard address, which other nodes cannot connect \
                     to; add advertise=\"host:port\" with the address at which they reach this \
                     node"
            )));
        }
        if security == Security::Plain && !self.insecure && !is_loopback(host) {
            return Err(Error::invalid(format!(
                "listen={listen:?} is reachable from other machines without authentication or \
                     encryption; add secret= with the output of `openssl rand -hex 32` (the same \
                     on every node) or ca, cert and key, or set insecure=True if the network \
                     itself is trusted"
            )));
        }
        Ok(())
    }

    fn validate_peers(&self) -> Result<()> {
        if self.bootstrap_expect.is_some_and(|count| count < 2) {
            return Err(Error::invalid(
                "bootstrap_expect must be at least 2: omit it and peers for a single-node cluster",
            ));
        }
        if self.bootstrap_expect.is_some() && self.peers.is_empty() {
            return Err(Error::invalid(
                "bootstrap_expect requires peers: set that to the DNS name of the nodes, such as \
                 \"db.example.com:7001\"",
            ));
        }
        for address in &self.peers {
            if !is_service(address) {
                validate_address("peers", address, false)?;
            } else if is_local_network(address) {
                return Err(Error::invalid(format!(
                    "{address} finds only the members of an existing cluster: use it in join"
                )));
            } else if self.bootstrap_expect.is_none() {
                return Err(shared_name(address));
            }
        }
        Ok(())
    }

    /// Checks an address in the `join` of a dial-out replica.
    fn validate_dialled(&self, address: &str, security: &Security) -> Result<()> {
        if !is_service(address) {
            validate_address("join", address, false)?;
        }
        let is_trusted = (self.insecure && !is_local_network(address))
            || split_address(address).is_some_and(|(host, _)| is_loopback(host));
        if *security == Security::Plain && !is_trusted {
            return Err(Error::invalid(format!(
                "the connection to {address} would have no authentication or encryption; add \
                     the credentials for that cluster, or set insecure=True if the network itself \
                     is trusted"
            )));
        }
        Ok(())
    }

    /// The name and SHA-256 digest of each option that applies to the whole node, and that can
    /// change from one start to the next.
    #[doc(hidden)]
    pub fn digests(&self) -> Vec<(&'static str, Vec<u8>)> {
        let http = &self.http;
        let webhooks = &self.webhooks;
        let (secret, certificates) = match self.security().unwrap_or_default() {
            Security::Plain | Security::Token(_) => (None, None),
            Security::Secret(secret, _) => (Some(secret), None),
            Security::Certificates { ca, cert, key } => (None, Some([ca, cert, key])),
        };
        // The `Debug` output of `Backups` omits these fields.
        let backups = self.backups.as_ref().map(|b| {
            (
                b,
                &b.url,
                &b.options,
                &b.key,
                &b.old_keys,
                b.only_if_changed,
                b.timestamped,
                b.compress,
            )
        });
        vec![
            ("secret", digest(&secret)),
            ("accepted_secrets", digest(&self.accepted_secrets.0)),
            ("token", digest(&self.parsed_token().ok().flatten().map(|t| t.credential.name))),
            ("certificates", digest(&certificates)),
            ("backups", digest(&backups)),
            ("listen", digest(&self.listen)),
            ("advertise", digest(&self.advertise)),
            ("insecure", digest(&self.insecure)),
            ("announce", digest(&self.announce)),
            ("read_leases", digest(&self.read_leases)),
            ("role", digest(&self.role)),
            ("failure_domain", digest(&self.failure_domain)),
            ("max_database_bytes", digest(&self.max_database_bytes)),
            ("max_log_bytes", digest(&self.max_log_bytes)),
            ("check_interval", digest(&self.check_interval)),
            ("credentials", digest(&webhooks.credentials)),
            ("webhook_ca", digest(&webhooks.ca)),
            ("webhook_cert", digest(&webhooks.cert)),
            ("webhook_key", digest(&webhooks.key)),
            ("http", digest(&http.address)),
            ("http_advertise", digest(&http.advertise)),
            ("http_users", digest(&http.users)),
            ("http_allow_anonymous", digest(&http.allow_anonymous)),
            ("http_cert", digest(&http.cert)),
            ("http_key", digest(&http.key)),
            ("http_client_ca", digest(&http.client_ca)),
            ("http_origins", digest(&http.origins)),
            ("http_hosts", digest(&http.hosts)),
            ("http_stored_values", digest(&http.stored_values)),
            ("join", digest(&sorted(&self.join))),
            ("peers", digest(&sorted(&self.peers))),
            ("failure_timeout", digest(&self.failure_timeout)),
            ("bootstrap_expect", digest(&self.bootstrap_expect)),
            ("avoid_leadership", digest(&self.avoid_leadership)),
            ("device_label", digest(&self.device_label)),
        ]
    }

    /// The name of an option that does not have its default here, and has another value in `other`.
    #[doc(hidden)]
    pub fn overridden_option(&self, other: &Config) -> Option<&'static str> {
        let defaults = Config::new("").all_digests();
        let both = self.all_digests().into_iter().zip(other.all_digests());
        both.zip(defaults)
            .find_map(|((own, other), default)| (own != default && own != other).then_some(own.0))
    }

    /// As [`Config::digests`], for every option that a URL can set.
    fn all_digests(&self) -> Vec<(&'static str, Vec<u8>)> {
        let token = match &self.token {
            Some(Security::Token(token)) => Some(token),
            _ => None,
        };
        let mut digests = vec![
            ("node_id", digest(&self.node_id)),
            ("database", digest(&self.database)),
            ("consistency", digest(&self.consistency)),
            ("timeout", digest(&self.timeout)),
            ("start_timeout", digest(&self.start_timeout)),
            ("voters", digest(&self.voters)),
            ("socket", digest(&self.socket)),
            ("exclusive", digest(&self.exclusive)),
            ("rqlite_defaults", digest(&self.rqlite_defaults)),
            ("secure_delete", digest(&self.secure_delete)),
            ("import_file", digest(&self.import_file)),
            ("token", digest(&token)),
            ("ca", digest(&self.ca)),
            ("cert", digest(&self.cert)),
            ("key", digest(&self.key)),
        ];
        digests.extend(self.digests());
        digests
    }
}

/// The error for a name in `peers` that stands for an unknown number of nodes.
pub(crate) fn shared_name(name: &str) -> Error {
    Error::invalid(format!(
        "{name} resolves to several machines, and DNS may give each a different answer: set \
         bootstrap_expect to their number, or list one address for each node in peers"
    ))
}

fn sorted(addresses: &[String]) -> Vec<&String> {
    BTreeSet::from_iter(addresses).into_iter().collect()
}

pub(super) fn digest(value: &dyn std::fmt::Debug) -> Vec<u8> {
    Sha256::digest(format!("{value:?}")).to_vec()
}

/// Refuses to create a directory whose path has kept the quotes or the line end of an env file.
fn validate_new_directory(dir: &Path) -> Result<()> {
    let text = dir.to_string_lossy();
    // The path is absolute by now, so the opening quote begins one of its parts.
    let is_quoted = |quote: char| {
        text.ends_with(quote) && dir.iter().any(|part| part.to_string_lossy().starts_with(quote))
    };
    let flaw = if text.contains('\r') || text.ends_with('\n') {
        "has a carriage return or a line break"
    } else if is_quoted('"') || is_quoted('\'') {
        "is in quotes"
    } else {
        return Ok(());
    };
    if dir.exists() {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "the path {text:?} of the data directory {flaw}: correct the file or variable that it \
         comes from. If you mean this name, create the directory first"
    )))
}

fn validate_address(option: &str, address: &str, allow_port_zero: bool) -> Result<()> {
    let is_stray = |c: char| c.is_whitespace() || matches!(c, ',' | '"' | '\'');
    match split_address(address).filter(|_| !address.contains(is_stray)) {
        Some((_, 0)) if !allow_port_zero => {}
        Some(_) => return Ok(()),
        None => {}
    }
    Err(Error::invalid(format!(
        "{option}={address:?} is not a valid address: use host:port, such as \
             \"127.0.0.1:7001\""
    )))
}

fn is_wildcard(host: &str) -> bool {
    // "0" is short for 0.0.0.0.
    host.starts_with('0') && host.bytes().all(|b| matches!(b, b'0' | b'.' | b'x'))
        || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.to_canonical().is_unspecified())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
