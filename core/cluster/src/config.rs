//! [`Config`]: the options of `Node::open` and their validation.
//!
//! Each method in the "Options" block is an option in every language and in the command line tool.
//! Run `make generate` after changing one (see `CONTRIBUTING.md`).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite_base::address::{split_address, validate_node_id};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_sqlite::FeatureVersions;
use quorumlite_transport::local_network::is_local_network;
use quorumlite_transport::srv::is_service;
use quorumlite_transport::{Security, Token};
use sha2::{Digest, Sha256};

use crate::archive::{Backups, Restore};
use crate::http_options::HttpOptions;
use crate::import_file::ImportFile;
use crate::webhook::{self, WebhookOptions};

/// The options for opening a node. Every default is safe.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    #[doc(hidden)]
    pub dir: PathBuf,
    #[doc(hidden)]
    pub boot: Option<PathBuf>,
    pub(crate) import_file: Option<PathBuf>,
    /// The state of `import_file` when the node started, unless it was empty.
    pub(crate) inspected: Option<ImportFile>,
    pub(crate) backups: Option<Backups>,
    #[doc(hidden)]
    pub restore: Option<Restore>,
    #[doc(hidden)]
    pub node_id: Option<String>,
    #[doc(hidden)]
    pub listen: Option<String>,
    #[doc(hidden)]
    pub advertise: Option<String>,
    #[doc(hidden)]
    pub join: Vec<String>,
    #[doc(hidden)]
    pub peers: Vec<String>,
    security: Security,
    accepted_secrets: Secrets,
    /// A [`Security::Token`].
    token: Option<Security>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    pub(crate) insecure: bool,
    pub(crate) announce: bool,
    #[doc(hidden)]
    pub socket: bool,
    #[doc(hidden)]
    pub role: Role,
    pub(crate) keeps_role: bool,
    pub(crate) failure_domain: String,
    #[doc(hidden)]
    pub voters: Option<u32>,
    #[doc(hidden)]
    pub timeout: Duration,
    #[doc(hidden)]
    pub consistency: Consistency,
    pub(crate) max_database_bytes: Option<u64>,
    pub(crate) max_log_bytes: u64,
    pub(crate) check_interval: Duration,
    pub(crate) webhooks: WebhookOptions,
    #[doc(hidden)]
    pub http: HttpOptions,
    #[doc(hidden)]
    pub rqlite_defaults: bool,
    exclusive: bool,
    #[doc(hidden)]
    pub client_only: bool,
    #[doc(hidden)]
    pub through_socket: bool,
    /// The ports of the previous owner, if this open is a takeover.
    #[doc(hidden)]
    pub takeover: Option<Ports>,
    pub(crate) transaction_entries: Option<usize>,
    pub(crate) runaway_after: Option<Duration>,
    #[doc(hidden)]
    pub pretended_feature_versions: Option<(u32, u32)>,
    pub(crate) pretended_fingerprint: Option<String>,
    pub(crate) pretended_engine: Option<u64>,
    pub(crate) pretended_clock_us: Option<i64>,
}

#[derive(Clone, PartialEq)]
struct Secrets(Vec<String>);

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "({} hidden)", self.0.len())
    }
}

/// The ports that a node has bound, or 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ports {
    pub cluster: u16,
    pub http: u16,
}

/// The longest accepted `timeout`, in seconds (a day).
pub const MAX_TIMEOUT_SECONDS: f64 = 86_400.0;

/// The longest label of a failure domain, in bytes.
const MAX_LABEL: usize = 64;

/// # Options
impl Config {
    /// The node's name in its cluster: 1 to 64 characters from `a-z A-Z 0-9 . _ -`. By default a
    /// name is generated once and stored in the data directory.
    pub fn node_id(mut self, id: impl Into<String>) -> Self {
        self.node_id = Some(id.into());
        self
    }

    /// The address (`host:port`) on which to accept connections from other nodes. Without it, the
    /// node is standalone and does not use the network.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// The address (`host:port`) at which other nodes reach this one. The default is `listen`.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Addresses of members of the cluster to join. Joining again is harmless, and a node with this
    /// option never bootstraps a new cluster. A service name such as `_quorumlite._tcp.example.com`
    /// stands for the nodes in its DNS SRV records.
    ///
    /// Service names need the Cargo feature `dns-srv`, which is on by default.
    pub fn join(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.join = addresses.into_iter().map(Into::into).collect();
        self
    }

    /// The addresses of all initial nodes of the cluster, including this one. Give each node the
    /// same list. They may start in any order. The first start needs all of them; later starts need
    /// only a majority.
    pub fn peers(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.peers = addresses.into_iter().map(Into::into).collect();
        self
    }

    /// A secret that all nodes share. It encrypts and authenticates their connections.
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.security = Security::Secret(secret.into(), Vec::new());
        self
    }

    /// The PEM file of the certificate authority that signed every node's certificate. Use it with
    /// `cert` and `key`, instead of `secret`.
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// The PEM file of this node's certificate chain.
    pub fn cert(mut self, file: impl Into<PathBuf>) -> Self {
        self.cert = Some(file.into());
        self
    }

    /// The PEM file of this node's private key.
    pub fn key(mut self, file: impl Into<PathBuf>) -> Self {
        self.key = Some(file.into());
        self
    }

    /// Allows unencrypted TCP on addresses other than loopback. Anyone who can reach the port can
    /// then read and write.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// Whether the node is a voter, or a learner that keeps a replica without voting. A learner with
    /// `join` and without `listen` is a dial-out replica, which accepts no connections.
    pub fn role(mut self, role: Role) -> Self {
        self.role = role;
        self
    }

    /// How long opening waits for the node to join and be ready, and the default timeout of every
    /// call. The default is 10 seconds and the maximum is one day.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The consistency level of reads that do not specify one.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// The size in bytes that the Raft log may reach before its applied and durable entries are
    /// purged. The default is 32 MiB and the minimum is 1 MiB. At most an eighth of the disk is used.
    pub fn max_log_bytes(mut self, bytes: u64) -> Self {
        self.max_log_bytes = bytes;
        self
    }

    /// How often this node, while it leads, starts a scrub: from one second to one day, which is the
    /// default. Every replica then verifies its pages and compares its content with the others, in
    /// the background. One that differs from the majority repairs itself.
    pub fn check_interval(mut self, interval: Duration) -> Self {
        self.check_interval = interval;
        self
    }

    /// A label of at most 64 bytes for the node's machine, rack or zone. A cluster that maintains
    /// its voters automatically spreads them across the labels.
    pub fn failure_domain(mut self, label: impl Into<String>) -> Self {
        self.failure_domain = label.into();
        self
    }

    /// The number of voters in a cluster that this node bootstraps: 3, 5, 7 or 9. Further members
    /// are learners, and one of them replaces a voter that is unreachable for 30 seconds. By
    /// default every node opened as a voter votes. To change an existing cluster, use
    /// `Node::keep_voters`.
    pub fn voters(mut self, count: u32) -> Self {
        self.voters = Some(count);
        self
    }

    /// Announces the node on the local network by multicast DNS once it is a member. Other nodes
    /// find it with `_quorumlite._tcp.local` in `join`. This requires a secret or certificates.
    ///
    /// It needs the Cargo feature `mdns`, which is on by default.
    pub fn announce(mut self, announce: bool) -> Self {
        self.announce = announce;
        self
    }

    /// Lets other processes and the command line tool use the node, through a socket in the data
    /// directory that only the same user can open. Turning it off implies `exclusive`. Android and
    /// iOS have no such socket. If a process opens a directory twice, the first call decides.
    pub fn socket(mut self, socket: bool) -> Self {
        self.socket = socket;
        self
    }

    /// An SQLite file, such as a backup, that initializes an empty data directory, for a standalone
    /// node or the first node of a new cluster. It is ignored if the directory already has a
    /// database. The file is only read, and must not change meanwhile.
    pub fn boot(mut self, file: impl Into<PathBuf>) -> Self {
        self.boot = Some(host::absolute(file.into()));
        self
    }

    /// Backs up the cluster to an object store or a directory while this node leads, so set it on
    /// every voter. Writes never wait for a backup. Failures are retried, and reported by
    /// [`Status::backup_error`](quorumlite_base::status::Status::backup_error) and as events.
    ///
    /// It needs the Cargo feature `object-store`, which is on by default.
    pub fn backups(mut self, backups: Backups) -> Self {
        self.backups = Some(backups.anchored());
        self
    }

    /// Backups that initialize an empty data directory, for a standalone node or the first node of
    /// a new cluster. They are ignored if the directory already has a database. The time to restore
    /// does not count towards `timeout`.
    pub fn restore(mut self, restore: Restore) -> Self {
        self.restore = Some(restore.anchored());
        self
    }

    /// The secrets that sign webhooks, by name. A secret is `whsec_` followed by a key in base64.
    /// Feeds store only the name, so give every voter the same credentials.
    pub fn credentials(mut self, secrets: BTreeMap<String, String>) -> Self {
        self.webhooks.credentials = secrets;
        self
    }

    /// The PEM file of the certificate authorities to trust for webhooks, instead of the system's.
    pub fn webhook_ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.webhooks.ca = Some(host::absolute(file.into()));
        self
    }

    /// The PEM file of the client certificate chain for webhooks. Use it with `webhook_key`.
    pub fn webhook_cert(mut self, file: impl Into<PathBuf>) -> Self {
        self.webhooks.cert = Some(host::absolute(file.into()));
        self
    }

    /// The PEM file of the private key of `webhook_cert`.
    pub fn webhook_key(mut self, file: impl Into<PathBuf>) -> Self {
        self.webhooks.key = Some(host::absolute(file.into()));
        self
    }

    /// The address (`host:port`) on which to serve rqlite's HTTP API and the web console. By
    /// default the node serves no HTTP. An address other than loopback needs `http_users`. Android
    /// and iOS have no HTTP server.
    ///
    /// Call `quorumlite_http::install()` first.
    pub fn http(mut self, address: impl Into<String>) -> Self {
        self.http.address = Some(address.into());
        self
    }

    /// The URL at which clients reach this node, for redirects and member lists. By default it is
    /// derived from `http`, with the host of `advertise` in place of a wildcard address.
    pub fn http_advertise(mut self, url: impl Into<String>) -> Self {
        self.http.advertise = Some(url.into().trim_end_matches('/').to_owned());
        self
    }

    /// The JSON file of HTTP users and their permissions, in rqlite's format. It is reloaded when
    /// it changes.
    pub fn http_users(mut self, file: impl Into<PathBuf>) -> Self {
        self.http.users = Some(host::absolute(file.into()));
        self
    }

    /// Allows HTTP on an address other than loopback without `http_users`. Anyone who can reach the
    /// port can then read and write.
    pub fn http_allow_anonymous(mut self, allow: bool) -> Self {
        self.http.allow_anonymous = allow;
        self
    }

    /// The PEM file of the certificate chain for HTTPS. Use it with `http_key`.
    pub fn http_cert(mut self, file: impl Into<PathBuf>) -> Self {
        self.http.cert = Some(host::absolute(file.into()));
        self
    }

    /// The PEM file of the private key of `http_cert`.
    pub fn http_key(mut self, file: impl Into<PathBuf>) -> Self {
        self.http.key = Some(host::absolute(file.into()));
        self
    }

    /// The PEM file of the authorities that sign client certificates. HTTPS clients must then
    /// present one.
    pub fn http_client_ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.http.client_ca = Some(host::absolute(file.into()));
        self
    }

    /// The origins of web pages that may call the HTTP API (CORS), such as
    /// `https://app.example.com`. By default only the console may.
    pub fn http_origins(mut self, origins: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.http.origins = origins.into_iter().map(Into::into).collect();
        self
    }

    /// Additional host names under which clients reach the HTTP server, such as that of a proxy.
    pub fn http_hosts(mut self, hosts: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.http.hosts = hosts.into_iter().map(Into::into).collect();
        self
    }

    /// Makes the HTTP API return BOOLEAN, DATE, DATETIME and TIMESTAMP columns as they are stored,
    /// instead of converting them as rqlite does.
    pub fn http_stored_values(mut self, stored: bool) -> Self {
        self.http.stored_values = stored;
        self
    }

    /// Turns foreign keys off and accepts strings in double quotes, as rqlite does. These settings
    /// belong to the whole cluster, so opening needs a leader if they have to change. They survive
    /// a load, and stay when the node is opened without this option.
    pub fn rqlite_defaults(mut self, enabled: bool) -> Self {
        self.rqlite_defaults = enabled;
        self
    }

    /// Makes opening fail with `CONFIG_IN_USE` if another process has the directory open, instead
    /// of sharing that process's node. Later processes can still share this one's.
    pub fn exclusive(mut self, exclusive: bool) -> Self {
        self.exclusive = exclusive;
        self
    }

    /// Other secrets that peers may present. To rotate `secret`, restart the nodes one at a time in
    /// three rounds: accept the new secret; present it and accept the old one; drop the old one.
    pub fn accepted_secrets(mut self, list: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.accepted_secrets = Secrets(list.into_iter().map(Into::into).collect());
        self
    }

    /// An approximate limit in bytes for the database's used pages. Above it, writes that add data
    /// fail with `SQLITE_FULL`, and deleting still works. The leader's value applies. By default
    /// there is no limit.
    pub fn max_database_bytes(mut self, bytes: u64) -> Self {
        self.max_database_bytes = Some(bytes);
        self
    }

    /// The SQLite file that an application has used so far. The node that creates the cluster
    /// imports it once and leaves it unchanged. Unlike `boot`, it may be set on every node, and the
    /// file may be missing or empty. If it holds other data than was imported, opening fails with
    /// `CONFIG_IMPORT_DIFFERS`.
    pub fn import_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.import_file = Some(host::absolute(file.into()));
        self
    }

    /// A device's token from `Node::issue_token`, in place of `secret`
    /// or certificates. It needs `join` and the learner role, and excludes `listen`.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Security::Token(token.into()));
        self
    }
}

impl Config {
    /// The options of a standalone node in `dir`, which is created if it does not exist. A relative
    /// path is resolved against the current working directory now.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        let dir = dir.into();
        Config {
            dir: if MemoryFolder::is_named(&dir) { dir } else { host::absolute(dir) },
            boot: None,
            import_file: None,
            inspected: None,
            backups: None,
            restore: None,
            node_id: None,
            listen: None,
            advertise: None,
            join: Vec::new(),
            peers: Vec::new(),
            security: Security::Plain,
            accepted_secrets: Secrets(Vec::new()),
            token: None,
            ca: None,
            cert: None,
            key: None,
            insecure: false,
            announce: false,
            socket: true,
            role: Role::Voter,
            keeps_role: false,
            failure_domain: String::new(),
            voters: None,
            timeout: Duration::from_secs(10),
            consistency: Consistency::Session,
            max_database_bytes: None,
            max_log_bytes: 32 * 1024 * 1024,
            check_interval: Duration::from_secs(24 * 3600),
            webhooks: WebhookOptions::default(),
            http: HttpOptions {
                allow_anonymous: false,
                stored_values: false,
                ..HttpOptions::default()
            },
            rqlite_defaults: false,
            exclusive: false,
            client_only: false,
            through_socket: false,
            takeover: None,
            transaction_entries: None,
            runaway_after: None,
            pretended_feature_versions: None,
            pretended_fingerprint: None,
            pretended_engine: None,
            pretended_clock_us: None,
        }
    }

    /// Moves the node to an in-memory directory. Its log is kept small, because it is never
    /// replayed.
    #[doc(hidden)]
    pub fn in_memory(mut self, dir: &Path) -> Self {
        self.dir = dir.to_owned();
        self.max_log_bytes = self.max_log_bytes.min(1 << 20);
        self
    }

    #[doc(hidden)]
    pub fn at(mut self, dir: PathBuf) -> Self {
        self.dir = dir;
        self
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Encrypts and authenticates all connections with these PEM files, replacing any earlier
    /// [`secret`](Config::secret).
    pub fn certificates(
        mut self,
        ca: impl Into<PathBuf>,
        cert: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.security =
            Security::Certificates { ca: ca.into(), cert: cert.into(), key: key.into() };
        self
    }

    /// Keeps the role with which an existing member was last opened, ignoring
    /// [`role`](Config::role). This is for tools that open a directory briefly.
    pub fn keep_role(mut self) -> Self {
        self.keeps_role = true;
        self
    }

    /// Only connects to a running node, and never takes over. Opening fails with `ATTACH_FAILED` if
    /// no process has the directory open.
    pub fn client_only(mut self, client_only: bool) -> Self {
        self.client_only = client_only;
        self
    }

    /// For tests: makes the handle a client even if its own process owns the node.
    #[doc(hidden)]
    pub fn through_socket(mut self, through_socket: bool) -> Self {
        self.through_socket = through_socket;
        self
    }

    /// Whether a node with these options serves other processes.
    #[doc(hidden)]
    pub fn accepts_clients(&self) -> bool {
        let is_mobile = cfg!(any(target_os = "android", target_os = "ios"));
        let in_memory =
            MemoryFolder::is_named(&self.dir) || MemoryFolder::is_memory_path(&self.dir);
        self.socket && !is_mobile && !in_memory
    }

    /// Whether a handle with these options may use the node of another process.
    #[doc(hidden)]
    pub fn may_be_client(&self) -> bool {
        self.accepts_clients() && !self.exclusive
    }

    /// The options for a takeover, which never initializes the directory.
    #[doc(hidden)]
    pub fn for_takeover(&self, previous: Ports) -> Config {
        Config {
            boot: None,
            import_file: None,
            restore: None,
            takeover: Some(previous),
            ..self.clone()
        }
    }

    /// Whether these are the options of a dial-out replica.
    #[doc(hidden)]
    pub fn is_dial_out(&self) -> bool {
        self.role == Role::Learner && self.listen.is_none() && !self.join.is_empty()
    }

    /// Whether a cluster that this node creates starts from a backup or an imported file.
    pub(crate) fn has_initial_data(&self) -> bool {
        self.restore.is_some() || self.inspected.is_some()
    }

    /// The address to bind for other nodes.
    pub(crate) fn cluster_bind_address(&self) -> Option<String> {
        Some(with_default_port(self.listen.as_ref()?, self.takeover.unwrap_or_default().cluster))
    }

    /// For a node that is open with another token, which these options cannot replace.
    ///
    /// # Errors
    /// `CONFIG_IN_USE` if they have a token.
    #[doc(hidden)]
    pub fn refuse_token(&self) -> Result<()> {
        if self.token.is_none() || self.client_only {
            return Ok(());
        }
        let message = format!(
            "{} is open with another token: close all its nodes and connections first, also those \
             in connection pools and other processes",
            self.dir().display()
        );
        Err(Error::config("CONFIG_IN_USE", message))
    }

    /// The address to bind for HTTP.
    #[doc(hidden)]
    pub fn http_bind_address(&self) -> Option<String> {
        Some(with_default_port(self.http.address.as_ref()?, self.takeover.unwrap_or_default().http))
    }

    /// The name and SHA-256 digest of each option that applies to the whole node, and that can
    /// change from one start to the next.
    #[doc(hidden)]
    pub fn digests(&self) -> Vec<(&'static str, Vec<u8>)> {
        let (http, webhooks) = (&self.http, &self.webhooks);
        let (secret, certificates) = match self.security().unwrap_or_default() {
            Security::Plain | Security::Token(_) => (None, None),
            Security::Secret(secret, _) => (Some(secret), None),
            Security::Certificates { ca, cert, key } => (None, Some([ca, cert, key])),
        };
        // The `Debug` output of `Backups` omits these fields.
        let backups = self
            .backups
            .as_ref()
            .map(|b| (b, &b.url, &b.options, &b.key, b.only_if_changed, b.timestamped, b.compress));
        let digest = |value: &dyn std::fmt::Debug| Sha256::digest(format!("{value:?}")).to_vec();
        vec![
            ("secret", digest(&secret)),
            ("accepted_secrets", digest(&self.accepted_secrets.0)),
            ("token", digest(&self.parsed_token().ok().flatten().map(|t| t.credential.key_hash()))),
            ("certificates", digest(&certificates)),
            ("backups", digest(&backups)),
            ("listen", digest(&self.listen)),
            ("advertise", digest(&self.advertise)),
            ("insecure", digest(&self.insecure)),
            ("announce", digest(&self.announce)),
            ("role", digest(&self.role)),
            ("failure_domain", digest(&self.failure_domain)),
            ("max_database_bytes", digest(&self.max_database_bytes)),
            ("max_log_bytes", digest(&self.max_log_bytes)),
            ("check_interval", digest(&self.check_interval)),
            ("rqlite_defaults", digest(&self.rqlite_defaults)),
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
            ("join", digest(&self.join)),
            ("peers", digest(&self.peers)),
        ]
    }

    /// For tests: the maximum number of log entries applied in one transaction.
    #[doc(hidden)]
    pub fn transaction_entries(mut self, entries: usize) -> Self {
        self.transaction_entries = Some(entries.max(1));
        self
    }

    /// For tests: the processor time after which this node, as leader, voids a command.
    #[doc(hidden)]
    pub fn runaway_after(mut self, time: Duration) -> Self {
        self.runaway_after = Some(time);
        self
    }

    /// The feature versions that this node knows: for tests of builds that differ.
    #[doc(hidden)]
    pub fn pretended_feature_versions(mut self, feature_versions: RangeInclusive<u32>) -> Self {
        self.pretended_feature_versions = Some(feature_versions.into_inner());
        self
    }

    pub(crate) fn feature_versions(&self) -> FeatureVersions {
        let pretended = self
            .pretended_feature_versions
            .map(|(oldest, newest)| FeatureVersions { oldest, newest });
        pretended.unwrap_or_default()
    }

    /// The fingerprint that this node claims: for tests of builds that differ.
    #[doc(hidden)]
    pub fn pretended_fingerprint(mut self, fingerprint: impl Into<String>) -> Self {
        self.pretended_fingerprint = Some(fingerprint.into());
        self
    }

    /// For tests: an engine ID from 1 to 255. Commands that mention `engine_dependent` see a time
    /// that is so many years ahead.
    #[doc(hidden)]
    pub fn pretended_engine(mut self, id: u64) -> Self {
        self.pretended_engine = Some(id);
        self
    }

    /// How far this node's clock is ahead of the system's, in microseconds: for tests.
    #[doc(hidden)]
    pub fn pretended_clock_us(mut self, ahead: i64) -> Self {
        self.pretended_clock_us = Some(ahead);
        self
    }

    /// How connections are protected.
    ///
    /// # Errors
    /// `CONFIG_CERTIFICATES` if `ca`, `cert` and `key` are incomplete or combined with a secret.
    pub(crate) fn security(&self) -> Result<Security> {
        let message = match (&self.security, self.ca.clone(), self.cert.clone(), self.key.clone()) {
            (Security::Secret(secret, _), None, None, None) => {
                return Ok(Security::Secret(secret.clone(), self.accepted_secrets.0.clone()));
            }
            (security, None, None, None) => {
                return Ok(self.token.as_ref().unwrap_or(security).clone());
            }
            (Security::Secret(..), ..) => {
                "secret and ca, cert, key exclude each other; give one or the other"
            }
            (_, Some(ca), Some(cert), Some(key)) => {
                return Ok(Security::Certificates { ca, cert, key });
            }
            _ => "ca, cert and key belong together; give all three, or a secret instead",
        };
        Err(Error::config("CONFIG_CERTIFICATES", message))
    }

    /// # Errors
    /// `CONFIG_TOKEN` if the token is malformed or does not fit the other options.
    pub(crate) fn parsed_token(&self) -> Result<Option<Token>> {
        let Some(Security::Token(token)) = &self.token else { return Ok(None) };
        let message = if self.security != Security::Plain || self.ca.is_some() {
            "token replaces secret and certificates, which a device must not have: leave them out"
        } else if self.listen.is_some() || self.join.is_empty() || self.role != Role::Learner {
            "token is for a device that dials out: give it role=\"learner\" and join, and no listen"
        } else {
            return token.parse().map(Some);
        };
        Err(Error::config("CONFIG_TOKEN", message))
    }

    /// Checks every option by itself and against the others.
    ///
    /// # Errors
    /// [`ErrorKind::Config`](quorumlite_base::error::ErrorKind::Config) with a message that says how to fix it.
    pub fn validate(&self) -> Result<()> {
        self.parsed_token()?;
        let security = self.security()?;
        if self.dir.as_os_str().is_empty() {
            return Err(Error::config(
                "CONFIG_DIRECTORY",
                "the data directory is empty; name a directory such as \"data/n1\"",
            ));
        }
        if let Some(id) = &self.node_id {
            validate_node_id(id)?;
        }
        if self.timeout.is_zero() || self.timeout.as_secs_f64() > MAX_TIMEOUT_SECONDS {
            return Err(Error::config(
                "CONFIG_TIMEOUT",
                format!(
                    "timeout must be more than 0 and at most {MAX_TIMEOUT_SECONDS} seconds, not {}",
                    self.timeout.as_secs_f64()
                ),
            ));
        }
        if !(1.0..=MAX_TIMEOUT_SECONDS).contains(&self.check_interval.as_secs_f64()) {
            return Err(Error::config(
                "CONFIG_LIMIT",
                format!("check_interval must be 1 to {MAX_TIMEOUT_SECONDS} seconds"),
            ));
        }
        if self.max_log_bytes < 1024 * 1024 {
            return Err(Error::config(
                "CONFIG_LIMIT",
                format!("max_log_bytes must be at least 1048576, not {}", self.max_log_bytes),
            ));
        }
        match &security {
            Security::Secret(s, accepted)
                if s.is_empty() || accepted.iter().any(String::is_empty) =>
            {
                return Err(Error::config(
                    "CONFIG_SECRET",
                    "the secret is empty; use a long random text, the same on every node",
                ));
            }
            Security::Plain | Security::Certificates { .. } | Security::Token(_)
                if !self.accepted_secrets.0.is_empty() =>
            {
                return Err(Error::config("CONFIG_SECRET", "accepted_secrets needs a secret too"));
            }
            _ => {}
        }
        if self.boot.is_some()
            && (!self.join.is_empty() || !self.peers.is_empty() || self.role == Role::Learner)
        {
            return Err(Error::config(
                "CONFIG_BOOT",
                "boot is for the first node of a new cluster only: leave out join, peers and \
                 role, and let the others join it",
            ));
        }
        webhook::validate_options(&self.webhooks)?;
        self.http.validate()?;
        self.http.address.iter().try_for_each(|address| validate_address("http", address, true))?;
        self.backups.iter().try_for_each(|backups| backups.validate(&self.dir))?;
        self.restore.iter().try_for_each(Restore::validate)?;
        let is_first = self.join.is_empty() && self.role == Role::Voter;
        if self.restore.is_some() && (self.boot.is_some() || !is_first) {
            return Err(Error::config(
                "CONFIG_RESTORE",
                "restore creates a new cluster: leave out boot, join and role, and either use \
                 peers or let the others join this node",
            ));
        }
        if let Some(count) = self.voters {
            VoterPolicy::new(count).validate()?;
        }
        if self.failure_domain.len() > MAX_LABEL {
            return Err(Error::config(
                "CONFIG_LIMIT",
                format!("failure_domain is a label of at most {MAX_LABEL} bytes"),
            ));
        }
        let has_others = self.listen.is_some() || !self.join.is_empty() || !self.peers.is_empty();
        if has_others && MemoryFolder::is_named(&self.dir) {
            return Err(Error::config(
                "CONFIG_MEMORY",
                "a node in memory must be standalone, because cluster members need durable storage: \
                 leave out listen, join and peers, or name a directory (for a test, a temporary one)",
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
            ] {
                if given {
                    return Err(Error::config(
                        "CONFIG_NEEDS_LISTEN",
                        format!(
                            "{name} was given without listen; add listen=\"127.0.0.1:7001\" (an \
                             address of this machine) to take part in a cluster"
                        ),
                    ));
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
                return Err(Error::config(
                    "CONFIG_ADVERTISE",
                    format!(
                        "advertise={advertise:?} is a wildcard address, which other nodes cannot \
                         dial; give the one at which they reach this node"
                    ),
                ));
            }
        }
        for (option, addresses) in [("join", &self.join), ("peers", &self.peers)] {
            for address in addresses {
                match is_service(address) {
                    false => validate_address(option, address, false)?,
                    true if option == "join" => {}
                    true => {
                        return Err(Error::config(
                            "CONFIG_PEERS",
                            format!(
                                "{address} resolves to several nodes, and DNS may give each a different \
                                 answer: peers needs one address for each node; use service names only in join"
                            ),
                        ));
                    }
                }
            }
        }
        if self.role == Role::Learner && !self.peers.is_empty() {
            return Err(Error::config(
                "CONFIG_PEERS",
                "a learner can only join an existing cluster: give it join instead of peers, and \
                 leave its address out of the peers of the others",
            ));
        }
        if !self.join.is_empty() && !self.peers.is_empty() {
            return Err(Error::config(
                "CONFIG_PEERS",
                "join and peers exclude each other: give peers, the same on each, to nodes that \
                 bootstrap a cluster, and join to nodes added later",
            ));
        }
        let local_network = self.announce || self.join.iter().any(|a| is_local_network(a));
        if local_network && security == Security::Plain {
            return Err(Error::config(
                "CONFIG_INSECURE",
                "any host can answer on the local network: to announce this node there, or to look for \
                 members, add secret=\"a long random text\" (the same on every node) or ca, cert and key",
            ));
        }
        let host = split_address(listen).map(|(host, _)| host).unwrap_or_default();
        if self.advertise.is_none() && is_wildcard(host) {
            return Err(Error::config(
                "CONFIG_ADVERTISE",
                format!(
                    "listen={listen:?} is every address of this machine, which other nodes cannot \
                     dial; add advertise=\"host:port\" with the address at which they reach it"
                ),
            ));
        }
        if security == Security::Plain && !self.insecure && !is_loopback(host) {
            return Err(Error::config(
                "CONFIG_INSECURE",
                format!(
                    "listen={listen:?} is reachable from other machines but nothing protects it; \
                     add secret=\"a long random text\" (the same on every node) or ca, cert and \
                     key, or set insecure=True if the network itself is trusted"
                ),
            ));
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
            return Err(Error::config(
                "CONFIG_INSECURE",
                format!(
                    "nothing protects the connection to {address}; add the credentials for that \
                     cluster, or set insecure=True if the network itself is trusted"
                ),
            ));
        }
        Ok(())
    }
}

fn validate_address(option: &str, address: &str, allow_port_zero: bool) -> Result<()> {
    match split_address(address) {
        Some((_, 0)) if !allow_port_zero => {}
        Some(_) => return Ok(()),
        None => {}
    }
    Err(Error::config(
        "CONFIG_ADDRESS",
        format!("{option}={address:?} is not host:port, such as \"127.0.0.1:7001\""),
    ))
}

/// Replaces port 0 in `address`.
fn with_default_port(address: &str, port: u16) -> String {
    address.strip_suffix(":0").map_or_else(|| address.to_owned(), |host| format!("{host}:{port}"))
}

fn is_wildcard(host: &str) -> bool {
    // "0" is short for 0.0.0.0.
    host.starts_with('0') && host.bytes().all(|b| matches!(b, b'0' | b'.' | b'x'))
        || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.to_canonical().is_unspecified())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
