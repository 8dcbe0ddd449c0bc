//! How a process inherits the options that it omits from the node that another process runs.
//!
//! Options that depend on each other are inherited only together. Otherwise a process that replaces
//! the secret with certificates, for example, would get both.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite_archive::Backups;
use quorumlite_base::role::Role;
use quorumlite_transport::Security;

use super::http_options::HttpOptions;
use super::{Config, Secrets};
use crate::proto;
use crate::webhook::WebhookOptions;

impl Config {
    /// The options that belong to the node, and not to one of its handles.
    #[doc(hidden)]
    pub fn node_options(&self) -> proto::NodeOptions {
        proto::NodeOptions {
            network: self.has_network().then(|| self.network_options()),
            http: Some(http_to_proto(&self.http)),
            backups: self.backups.as_ref().map(backups_to_proto),
            webhooks: Some(webhooks_to_proto(&self.webhooks)),
            read_leases: self.read_leases,
            max_database_bytes: self.max_database_bytes,
            max_log_bytes: self.max_log_bytes,
            check_interval_ns: nanoseconds(self.check_interval),
            failure_timeout_ns: nanoseconds(self.failure_timeout),
            device_label: self.device_label.clone(),
        }
    }

    /// These options, with those of `node` in place of the omitted ones. An option that has its
    /// default value counts as omitted.
    #[doc(hidden)]
    pub fn inherit(mut self, node: proto::NodeOptions) -> Config {
        let defaults = Config::new(&self.dir);
        if let Some(network) = node.network.filter(|_| !self.has_network()) {
            self.set_network(network);
        }
        if let Some(http) = node.http.filter(|_| self.http == defaults.http) {
            self.http = http_from_proto(http);
        }
        if self.backups.is_none() {
            self.backups = node.backups.map(backups_from_proto);
        }
        if let Some(webhooks) = node.webhooks.filter(|_| self.webhooks == defaults.webhooks) {
            self.webhooks = webhooks_from_proto(webhooks);
        }
        if self.read_leases == defaults.read_leases {
            self.read_leases = node.read_leases;
        }
        if self.device_label.is_none() {
            self.device_label = node.device_label;
        }
        if self.max_database_bytes.is_none() {
            self.max_database_bytes = node.max_database_bytes;
        }
        if self.max_log_bytes == defaults.max_log_bytes {
            self.max_log_bytes = node.max_log_bytes;
        }
        if self.check_interval == defaults.check_interval {
            self.check_interval = Duration::from_nanos(node.check_interval_ns);
        }
        if self.failure_timeout == defaults.failure_timeout {
            self.failure_timeout = Duration::from_nanos(node.failure_timeout_ns);
        }
        self
    }

    /// Every other option of the network is invalid without one of these two.
    fn has_network(&self) -> bool {
        self.listen.is_some() || !self.join.is_empty()
    }

    fn network_options(&self) -> proto::NetworkOptions {
        let mut network = proto::NetworkOptions {
            listen: self.listen.clone(),
            advertise: self.advertise.clone(),
            join: self.join.clone(),
            peers: self.peers.clone(),
            accepted_secrets: self.accepted_secrets.0.clone(),
            ca: self.ca.as_deref().map(text),
            cert: self.cert.as_deref().map(text),
            key: self.key.as_deref().map(text),
            insecure: self.insecure,
            announce: self.announce,
            is_learner: self.role == Role::Learner,
            keeps_role: self.keeps_role,
            failure_domain: self.failure_domain.clone(),
            bootstrap_expect: self.bootstrap_expect,
            avoid_leadership: self.avoid_leadership,
            ..Default::default()
        };
        for security in [&self.security].into_iter().chain(&self.token) {
            match security {
                Security::Plain => {}
                Security::Secret(secret, _) => network.secret = Some(secret.clone()),
                Security::Token(token) => network.token = Some(token.clone()),
                // The options `ca`, `cert` and `key` take precedence, as in `Config::security`.
                Security::Certificates { ca, cert, key } => {
                    network.ca.get_or_insert(text(ca));
                    network.cert.get_or_insert(text(cert));
                    network.key.get_or_insert(text(key));
                }
            }
        }
        network
    }

    fn set_network(&mut self, network: proto::NetworkOptions) {
        self.listen = network.listen;
        self.advertise = network.advertise;
        self.join = network.join;
        self.peers = network.peers;
        self.security = network.secret.map_or(Security::Plain, |s| Security::Secret(s, Vec::new()));
        self.accepted_secrets = Secrets(network.accepted_secrets);
        self.token = network.token.map(Security::Token);
        self.ca = network.ca.map(PathBuf::from);
        self.cert = network.cert.map(PathBuf::from);
        self.key = network.key.map(PathBuf::from);
        self.insecure = network.insecure;
        self.announce = network.announce;
        self.role = if network.is_learner { Role::Learner } else { Role::Voter };
        self.keeps_role = network.keeps_role;
        self.failure_domain = network.failure_domain;
        self.bootstrap_expect = network.bootstrap_expect;
        self.avoid_leadership = network.avoid_leadership;
    }
}

/// Omits the options, which include secrets.
impl fmt::Debug for proto::NodeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeOptions").finish_non_exhaustive()
    }
}

fn http_to_proto(http: &HttpOptions) -> proto::HttpOptions {
    proto::HttpOptions {
        address: http.address.clone(),
        advertise: http.advertise.clone(),
        users: http.users.as_deref().map(text),
        allow_anonymous: http.allow_anonymous,
        cert: http.cert.as_deref().map(text),
        key: http.key.as_deref().map(text),
        client_ca: http.client_ca.as_deref().map(text),
        origins: http.origins.clone(),
        hosts: http.hosts.clone(),
        stored_values: http.stored_values,
    }
}

fn http_from_proto(http: proto::HttpOptions) -> HttpOptions {
    HttpOptions {
        address: http.address,
        advertise: http.advertise,
        users: http.users.map(PathBuf::from),
        allow_anonymous: http.allow_anonymous,
        cert: http.cert.map(PathBuf::from),
        key: http.key.map(PathBuf::from),
        client_ca: http.client_ca.map(PathBuf::from),
        origins: http.origins,
        hosts: http.hosts,
        stored_values: http.stored_values,
        token: None,
    }
}

fn backups_to_proto(backups: &Backups) -> proto::BackupOptions {
    proto::BackupOptions {
        url: backups.url.clone(),
        options: map_to_proto(&backups.options),
        key: backups.key.clone(),
        old_keys: backups.old_keys.clone(),
        allow_new_key: backups.allow_new_key,
        interval_ns: nanoseconds(backups.interval),
        continuous_ns: nanoseconds(backups.continuous),
        keep: backups.keep,
        only_if_changed: backups.only_if_changed,
        timestamped: backups.timestamped,
        compress: backups.compress,
    }
}

fn backups_from_proto(backups: proto::BackupOptions) -> Backups {
    Backups {
        url: backups.url,
        options: map_from_proto(backups.options),
        key: backups.key,
        old_keys: backups.old_keys,
        allow_new_key: backups.allow_new_key,
        interval: Duration::from_nanos(backups.interval_ns),
        continuous: Duration::from_nanos(backups.continuous_ns),
        keep: backups.keep,
        only_if_changed: backups.only_if_changed,
        timestamped: backups.timestamped,
        compress: backups.compress,
    }
}

fn webhooks_to_proto(webhooks: &WebhookOptions) -> proto::WebhookOptions {
    proto::WebhookOptions {
        credentials: map_to_proto(&webhooks.credentials),
        ca: webhooks.ca.as_deref().map(text),
        cert: webhooks.cert.as_deref().map(text),
        key: webhooks.key.as_deref().map(text),
    }
}

fn webhooks_from_proto(webhooks: proto::WebhookOptions) -> WebhookOptions {
    WebhookOptions {
        credentials: map_from_proto(webhooks.credentials),
        ca: webhooks.ca.map(PathBuf::from),
        cert: webhooks.cert.map(PathBuf::from),
        key: webhooks.key.map(PathBuf::from),
    }
}

fn map_to_proto(map: &BTreeMap<String, String>) -> Vec<proto::NamedValue> {
    map.clone().into_iter().map(|(name, value)| proto::NamedValue { name, value }).collect()
}

fn map_from_proto(pairs: Vec<proto::NamedValue>) -> BTreeMap<String, String> {
    pairs.into_iter().map(|pair| (pair.name, pair.value)).collect()
}

/// The next owner fails to find a file whose path is not Unicode, and reports that.
fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use quorumlite_base::consistency::Consistency;

    use super::*;

    fn member() -> Config {
        let backups = Backups {
            options: [("region".into(), "north".into())].into(),
            key: Some("the key of the backups".into()),
            old_keys: vec!["an old key of the backups".into()],
            interval: Duration::from_secs(70),
            compress: false,
            ..Backups::new("s3://bucket")
        };
        Config::new("data")
            .listen("0.0.0.0:1")
            .advertise("a:1")
            .peers(["a:1", "b:1"])
            .bootstrap_expect(3)
            .avoid_leadership(true)
            .secret("new")
            .accepted_secrets(["old"])
            .announce(true)
            .failure_domain("rack")
            .http("0.0.0.0:2")
            .http_users("users.json")
            .http_origins(["https://example.com"])
            .backups(backups)
            .credentials([("hook".into(), "whsec_a2V5".into())].into())
            .webhook_ca("hooks.pem")
            .read_leases(false)
            .max_database_bytes(7)
            .max_log_bytes(1 << 21)
            .check_interval(Duration::from_millis(1500))
            .failure_timeout(Duration::from_secs(3))
    }

    #[test]
    fn omitted_options_of_the_node_are_inherited() {
        let device = Config::new("data").role(Role::Learner).join(["a:1"]).token("token");
        let device = device.device_label("2.1");
        let with_certificates = Config::new("data").listen("a:1").ca("a").cert("b").key("c");
        for owner in [member(), device, with_certificates] {
            assert_eq!(Config::new("data").inherit(owner.node_options()), owner);
        }
    }

    #[test]
    fn certificates_are_inherited_however_they_were_set() {
        let owner = Config::new("data").listen("a:1").certificates("a", "b", "c");
        let inherited = Config::new("data").inherit(owner.node_options());
        assert_eq!(inherited.security().unwrap(), owner.security().unwrap());
    }

    #[test]
    fn the_options_of_a_handle_are_not_inherited() {
        let owner =
            member().database("ann").consistency(Consistency::None).timeout(Duration::from_secs(1));
        assert_eq!(Config::new("data").inherit(owner.node_options()), member());
    }

    #[test]
    fn options_that_depend_on_each_other_are_not_mixed() {
        let own = Config::new("data").listen("c:1").ca("a").cert("b").key("c").http("127.0.0.1:3");
        let merged = own.clone().inherit(member().node_options());
        assert_eq!(merged.network_options(), own.network_options());
        assert_eq!(merged.http, own.http);
        assert_eq!(merged.backups, member().backups);
    }
}
