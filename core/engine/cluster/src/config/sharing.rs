//! How a [`Config`] applies when several processes share a node, and when one takes it over.

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_transport::Security;

use super::Config;
use super::validate::digest;

/// The options that say which cluster a member is in, and matter no more once it is there.
const SEEDS: [&str; 3] = ["join", "peers", "bootstrap_expect"];

/// With [`SEEDS`], the options that are inherited together with `listen`.
const NETWORK: [&str; 11] = [
    "listen",
    "advertise",
    "secret",
    "accepted_secrets",
    "token",
    "certificates",
    "insecure",
    "announce",
    "role",
    "failure_domain",
    "avoid_leadership",
];

/// The ports that a node has bound, or 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ports {
    pub cluster: u16,
    pub http: u16,
}

impl Config {
    /// Whether a node with these options creates sockets in its directory. On a phone no other
    /// process could use them, and iOS has no path that is short enough for their addresses.
    #[doc(hidden)]
    pub fn has_sockets(&self) -> bool {
        self.socket && !self.is_on_phone
    }

    /// Whether a node with these options serves other processes.
    #[doc(hidden)]
    pub fn accepts_clients(&self) -> bool {
        let in_memory =
            TemporaryFolder::is_named(&self.dir) || TemporaryFolder::contains(&self.dir);
        self.has_sockets() && !in_memory
    }

    /// Whether a handle with these options may use the node of another process.
    #[doc(hidden)]
    pub fn may_be_client(&self) -> bool {
        self.accepts_clients() && !self.exclusive
    }

    /// The digests by which a node that runs with these options is compared with later handles.
    /// Some options matter only if the node `has_just_founded` its cluster.
    #[doc(hidden)]
    pub fn shared_digests(&self, has_just_founded: bool) -> Vec<(&'static str, Vec<u8>)> {
        let mut digests = self.digests();
        // Opening passes the token to the node, which refuses one that does not fit.
        digests.retain(|(name, _)| *name != "token" && !(*name == "role" && self.keeps_role));
        if has_just_founded {
            digests.extend([
                ("voters", digest(&self.voters)),
                ("import_file", digest(&self.import_file.is_some())),
                ("restore", digest(&self.restore.as_ref().map(|restore| &restore.url))),
            ]);
        }
        digests
    }

    /// The options that a node with the [digests](Config::shared_digests) `running` would ignore.
    ///
    /// An option at its default counts as omitted, unless another of its group is set. So a process
    /// that passes `listen` without `insecure` does not get a node with it. A name that `running`
    /// lacks is skipped, and one that it repeats may have either digest.
    #[doc(hidden)]
    pub fn unmet_options(&self, running: &[(&str, Vec<u8>)]) -> Vec<&'static str> {
        let defaults = Config::new("").shared_digests(true);
        let own = self.shared_digests(true);
        let set: Vec<_> = own.iter().filter(|option| !defaults.contains(option)).collect();
        let is_stated = |name: &str| {
            let is_implied = |other| !SEEDS.contains(&name) && group(other) == group(name);
            set.iter().any(|(other, _)| *other == name || is_implied(other))
        };
        let differs = |option: &(&str, Vec<u8>)| {
            running.iter().any(|(name, _)| *name == option.0) && !running.contains(option)
        };
        let unmet = own.iter().filter(|option| is_stated(option.0) && differs(option));
        unmet.map(|(name, _)| *name).collect()
    }

    /// Whether `option` only tells this node where to find its cluster for the first time.
    #[doc(hidden)]
    pub fn is_seed(&self, option: &str) -> bool {
        SEEDS.contains(&option) && !self.is_dial_out()
    }

    /// The error for [`Config::unmet_options`] of a node that `owner` runs.
    #[doc(hidden)]
    pub fn options_in_use(&self, owner: &str, unmet: &[&str]) -> Error {
        let message = format!(
            "{} is already open in {owner} with different options ({}), so these would have no \
             effect: close it there first, and give every process the same options or none",
            self.dir.display(),
            unmet.join(", ")
        );
        Error::new(ErrorCode::ConfigInUse, message)
    }

    /// The options for a takeover, which never initializes the directory.
    #[doc(hidden)]
    pub fn for_takeover(&self, previous: Ports) -> Config {
        Config { import_file: None, restore: None, takeover: Some(previous), ..self.clone() }
    }

    /// The address to bind for other nodes.
    pub(crate) fn cluster_bind_address(&self) -> Option<String> {
        Some(with_default_port(self.listen.as_ref()?, self.takeover.unwrap_or_default().cluster))
    }

    /// The token that a running node should use from now on, unless it has a newer one.
    #[doc(hidden)]
    pub fn token_to_set(&self) -> Option<&str> {
        match &self.token {
            Some(Security::Token(token)) if !self.client_only => Some(token),
            _ => None,
        }
    }

    /// The address to bind for HTTP.
    #[doc(hidden)]
    pub fn http_bind_address(&self) -> Option<String> {
        Some(with_default_port(self.http.address.as_ref()?, self.takeover.unwrap_or_default().http))
    }
}

/// Names the options that are inherited together with `option`.
fn group(option: &str) -> &str {
    match option.split('_').next() {
        _ if NETWORK.contains(&option) || SEEDS.contains(&option) => "listen",
        Some("http") => "http",
        Some("webhook") => "credentials",
        _ => option,
    }
}

/// Replaces port 0 in `address`.
fn with_default_port(address: &str, port: u16) -> String {
    address.strip_suffix(":0").map_or_else(|| address.to_owned(), |host| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_the_stated_options_of_the_node_are_compared() {
        let none = || Config::new("data");
        let member = || none().listen("a:1").secret("one");
        let owner = member().peers(["a:1", "b:1"]).http("a:2").http_allow_anonymous(true);
        let running = owner.shared_digests(false);
        for (config, unmet) in [
            (none().timeout(Duration::from_secs(1)).voters(3), &[][..]),
            (owner.clone(), &[]),
            (member(), &[]),
            (member().peers(["b:1", "a:1"]), &[]),
            (member().peers(["a:1", "c:1"]), &["peers"]),
            (member().secret("two").max_database_bytes(1), &["secret", "max_database_bytes"]),
            (none().listen("a:1"), &["secret"]),
            (none().http("a:2"), &["http_allow_anonymous"]),
        ] {
            assert_eq!(config.unmet_options(&running), unmet);
            assert!(config.unmet_options(&[]).is_empty());
        }
        assert_eq!(none().voters(3).unmet_options(&owner.shared_digests(true)), ["voters"]);
    }
}
