//! [`Config`]: the options of `Node::open`.
//!
//! Each method in the "Options" block is an option in every language and in the command line tool.
//! Run `make generate` after changing one (see `CONTRIBUTING.md`).

pub mod http_options;
mod inheritance;
mod sharing;
mod testing;
mod url;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::host;
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_base::role::Role;
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_consensus::Timing;
use quorumlite_sqlite::sqlite_defaults;
use quorumlite_transport::Security;
pub use sharing::Ports;
pub use url::Url;
pub(crate) use validate::shared_name;

use crate::config::http_options::HttpOptions;
use crate::import_file::ImportFile;
use crate::webhook::WebhookOptions;
use quorumlite_archive::{Backups, Restore};

/// The options for opening a node. Only the data directory is required.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    #[doc(hidden)]
    pub dir: PathBuf,
    /// What was passed in place of the directory. `dir` is empty until opening has applied it.
    #[doc(hidden)]
    pub url: Option<Url>,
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
    pub(crate) bootstrap_expect: Option<u32>,
    security: Security,
    accepted_secrets: Secrets,
    /// A [`Security::Token`].
    token: Option<Security>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    pub(crate) insecure: bool,
    pub(crate) announce: bool,
    pub(crate) read_leases: bool,
    pub(crate) avoid_leadership: bool,
    pub(crate) device_label: Option<String>,
    #[doc(hidden)]
    pub database: Option<String>,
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
    /// Whether `timeout` was passed, and is not just the default.
    #[doc(hidden)]
    pub has_timeout: bool,
    #[doc(hidden)]
    pub consistency: Option<Consistency>,
    #[doc(hidden)]
    pub offline_writes: bool,
    pub(crate) max_database_bytes: Option<u64>,
    pub(crate) max_log_bytes: u64,
    #[doc(hidden)]
    pub max_cache_bytes: u64,
    pub(crate) check_interval: Duration,
    pub(crate) failure_timeout: Duration,
    #[doc(hidden)]
    pub start_timeout: Duration,
    pub(crate) webhooks: WebhookOptions,
    #[doc(hidden)]
    pub http: HttpOptions,
    rqlite_defaults: bool,
    secure_delete: bool,
    exclusive: bool,
    #[doc(hidden)]
    pub client_only: bool,
    #[doc(hidden)]
    pub through_socket: bool,
    /// The ports of the previous owner, if this open is a takeover.
    #[doc(hidden)]
    pub takeover: Option<Ports>,
    #[doc(hidden)]
    pub pretended_feature_versions: Option<(u32, u32)>,
    pub(crate) pretended_clock_us: Option<i64>,
    is_on_phone: bool,
}

#[derive(Clone, PartialEq)]
struct Secrets(Vec<String>);

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "({} hidden)", self.0.len())
    }
}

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
    /// stands for the nodes in its DNS SRV records. The second node of a cluster votes only once a
    /// third has joined, or after `Node::promote`.
    ///
    /// Service names need the Cargo feature `dns-srv`, which is on by default.
    pub fn join(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.join = addresses.into_iter().map(|each| each.into().trim().to_owned()).collect();
        self
    }

    /// The addresses of all initial nodes of the cluster, including this one. Give each node the
    /// same list. They may start in any order. The first start needs all of them; later starts need
    /// only a majority. With `bootstrap_expect`, one DNS name can stand for all of them.
    pub fn peers(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.peers = addresses.into_iter().map(|each| each.into().trim().to_owned()).collect();
        self
    }

    /// A secret that all nodes share. It encrypts and authenticates their connections. It needs at
    /// least 16 bytes, and should be random, like the output of `openssl rand -hex 32`.
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.security = Security::Secret(secret.into(), Vec::new());
        self
    }

    /// The PEM file of the certificate authority that signed every node's certificate. Use it with
    /// `cert` and `key`, instead of `secret`.
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(host::absolute(file.into()));
        self
    }

    /// The PEM file of this node's certificate chain.
    pub fn cert(mut self, file: impl Into<PathBuf>) -> Self {
        self.cert = Some(host::absolute(file.into()));
        self
    }

    /// The PEM file of this node's private key.
    pub fn key(mut self, file: impl Into<PathBuf>) -> Self {
        self.key = Some(host::absolute(file.into()));
        self
    }

    /// Lets anyone who can reach the port read and write, over unencrypted TCP. Otherwise a node
    /// without credentials talks only to the same operating system user, on loopback.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// Whether the node is a voter, or a learner that keeps a replica without voting. A learner
    /// with `join` and without `listen` is a dial-out replica, which accepts no connections.
    pub fn role(mut self, role: Role) -> Self {
        self.role = role;
        self
    }

    /// The default timeout of every call. It also limits opening, unless `start_timeout` applies or
    /// a standalone database is created. The default is 10 seconds and the maximum is one day.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self.has_timeout = true;
        self
    }

    /// The consistency level of reads that do not specify one. The default is `acknowledged`, which
    /// needs a majority of the cluster, or `session` on a dial-out replica.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = Some(consistency);
        self
    }

    /// The size in bytes that the Raft log may reach before its applied and durable entries are
    /// purged. The default is 32 MiB and the minimum is 1 MiB. At most an eighth of the disk is
    /// used.
    pub fn max_log_bytes(mut self, bytes: u64) -> Self {
        self.max_log_bytes = bytes;
        self
    }

    /// How often this node scrubs its files: from one second to one day, which is the default. It
    /// then verifies all pages in the background, and repairs damaged ones from another node.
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

    /// Backs up the cluster to an object store or a directory while this node leads, so set it on
    /// every voter. Writes never wait for a backup. Failures are retried, and reported by
    /// [`Status::problems`](quorumlite_base::status::Status::problems) and as events.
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

    /// Lets anyone who can reach the HTTP port read and write. Otherwise a server without
    /// `http_users` admits only the same operating system user, on loopback.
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

    /// Keeps the HTTP API from converting values under `rqlite_defaults`. Without that option, it
    /// converts none.
    pub fn http_stored_values(mut self, stored: bool) -> Self {
        self.http.stored_values = stored;
        self
    }

    /// Turns foreign keys off and accepts strings in double quotes, as rqlite does, in the
    /// statements of this handle and of its HTTP server. That server also converts dates, booleans
    /// and hex literals as rqlite does.
    pub fn rqlite_defaults(mut self, enabled: bool) -> Self {
        self.rqlite_defaults = enabled;
        self
    }

    /// Overwrites deleted data with zeros, like `PRAGMA secure_delete`, in the statements of this
    /// handle and of its HTTP server. Without it, devices and backups get deleted rows. A driver's
    /// connection always starts with it, and can turn it off with that PRAGMA.
    pub fn secure_delete(mut self, enabled: bool) -> Self {
        self.secure_delete = enabled;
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

    /// The limit in bytes for the size of each database. Writes that would make one larger fail
    /// with `SQLITE_FULL`; deleting still works, and makes room for others. The leader's value
    /// applies. By default there is no limit.
    pub fn max_database_bytes(mut self, bytes: u64) -> Self {
        self.max_database_bytes = Some(bytes);
        self
    }

    /// An SQLite file or dump from which a new cluster starts, such as a backup or the file that an
    /// application has used so far. The node that creates the cluster imports it once and leaves it
    /// unchanged. It may be set on every node, and only one needs the file, at the first start.
    /// Opening fails with `CONFIG_LOAD` if none has it then, or if it holds other data than was
    /// imported.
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

    /// Lets this member take a read lease while it reads at `acknowledged`, so that those reads use
    /// no network. Writes on all nodes then wait until this one has applied them. It is on by
    /// default; turn it off on a distant member whose reads may be slow.
    pub fn read_leases(mut self, read_leases: bool) -> Self {
        self.read_leases = read_leases;
        self
    }

    /// The database that this handle or connection uses, which must exist. The default is `main`,
    /// or on a device whose token does not cover that, the first database that the token names.
    pub fn database(mut self, name: impl Into<String>) -> Self {
        self.database = Some(name.into());
        self
    }

    /// How long a member may be silent before it counts as failed: from 1 to 10 seconds, and 2 by
    /// default. A silent leader is replaced within this time. Raise it if pauses of the machines or
    /// of the network cause elections, and give every member the same value.
    pub fn failure_timeout(mut self, timeout: Duration) -> Self {
        self.failure_timeout = timeout;
        self
    }

    /// The memory in bytes for the idle connections of this process, with their schemas, statements
    /// and pages. The default is 128 MiB, which is enough for several hundred databases. A database
    /// whose connection was dropped must parse its schema again at its next use.
    pub fn max_cache_bytes(mut self, bytes: u64) -> Self {
        self.max_cache_bytes = bytes;
        self
    }

    /// How long the first start of a member waits for its `peers`, or until it has joined the
    /// cluster at `join`. The default is 60 seconds and the maximum is one day.
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = timeout;
        self
    }

    /// Sends the writes and transactions of this handle through the outbox, so that they work
    /// offline. They return once they are on this device's disk, and the cluster may still reject
    /// them. Only a dial-out replica can have this option. Drivers such as `sqlite3` ignore it.
    pub fn offline_writes(mut self, offline_writes: bool) -> Self {
        self.offline_writes = offline_writes;
        self
    }

    /// The number of initial nodes, at least 2. `peers` may then have a DNS name with several
    /// addresses, or a service name such as `_quorumlite._tcp.example.com`. The cluster forms once
    /// exactly this many nodes have found each other. Nodes that start later join it.
    pub fn bootstrap_expect(mut self, count: u32) -> Self {
        self.bootstrap_expect = Some(count);
        self
    }

    /// Makes this voter hand leadership to another one as soon as that can take it. Use it on a
    /// small or distant machine that only completes the majority. It still stores all data, and
    /// leads while no other voter can.
    pub fn avoid_leadership(mut self, avoid: bool) -> Self {
        self.avoid_leadership = avoid;
        self
    }

    /// A text that the cluster lists with this device's token, such as the version of the
    /// application. It has at most 128 bytes of UTF-8 and no control characters, and needs `token`.
    pub fn device_label(mut self, label: impl Into<String>) -> Self {
        self.device_label = Some(label.into());
        self
    }
}

impl Config {
    /// The options of a standalone node in `dir`, which is created if it does not exist. A relative
    /// path is resolved against the current working directory now.
    ///
    /// `dir` may also be a URL with options, such as `quorumlite:data?database=ann`
    /// (`docs/guides/databases.md`). That is read, and its path resolved, when the node opens.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        let dir = dir.into();
        let url = Url::of(&dir);
        let dir = match url {
            Some(_) => PathBuf::new(),
            None if TemporaryFolder::is_named(&dir) => dir,
            None => host::absolute(dir),
        };
        Config {
            dir,
            url,
            import_file: None,
            inspected: None,
            backups: None,
            restore: None,
            node_id: None,
            listen: None,
            advertise: None,
            join: Vec::new(),
            peers: Vec::new(),
            bootstrap_expect: None,
            security: Security::Plain,
            accepted_secrets: Secrets(Vec::new()),
            token: None,
            ca: None,
            cert: None,
            key: None,
            insecure: false,
            announce: false,
            read_leases: true,
            avoid_leadership: false,
            device_label: None,
            database: None,
            socket: true,
            role: Role::Voter,
            keeps_role: false,
            failure_domain: String::new(),
            voters: None,
            timeout: Duration::from_secs(10),
            has_timeout: false,
            consistency: None,
            offline_writes: false,
            max_database_bytes: None,
            max_log_bytes: 32 * 1024 * 1024,
            max_cache_bytes: 128 * 1024 * 1024,
            check_interval: Duration::from_secs(24 * 3600),
            failure_timeout: Timing::DEFAULT,
            start_timeout: Duration::from_secs(60),
            webhooks: WebhookOptions::default(),
            http: HttpOptions {
                allow_anonymous: false,
                stored_values: false,
                ..HttpOptions::default()
            },
            rqlite_defaults: false,
            secure_delete: true,
            exclusive: false,
            client_only: false,
            through_socket: false,
            takeover: None,
            pretended_feature_versions: None,
            pretended_clock_us: None,
            is_on_phone: cfg!(any(target_os = "android", target_os = "ios")),
        }
    }

    /// Moves the node to a temporary folder. Its log is kept small, because it is never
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

    /// The data directory. It is empty if a URL was passed instead.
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
        self.security = Security::Certificates {
            ca: host::absolute(ca.into()),
            cert: host::absolute(cert.into()),
            key: host::absolute(key.into()),
        };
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

    /// The options of the HTTP server, with the effect of `rqlite_defaults`.
    #[doc(hidden)]
    pub fn http_options(&self) -> HttpOptions {
        let stored_values = self.http.stored_values || !self.rqlite_defaults;
        HttpOptions { stored_values, ..self.http.clone() }
    }

    /// The settings that these options give to statements.
    #[doc(hidden)]
    pub fn settings(&self) -> ConnectionSettings {
        let settings = self.rqlite_defaults.then(sqlite_defaults).unwrap_or_default();
        settings.with(ConnectionSetting::SecureDelete, (!self.secure_delete).then_some(false))
    }

    /// Whether these are the options of a dial-out replica.
    #[doc(hidden)]
    pub fn is_dial_out(&self) -> bool {
        self.role == Role::Learner && self.listen.is_none() && !self.join.is_empty()
    }

    /// How long opening may take, for a directory that `has_cluster` already or not.
    #[doc(hidden)]
    pub fn opening_timeout(&self, has_cluster: bool) -> Duration {
        let has_others = !self.join.is_empty() || !self.peers.is_empty();
        let is_first_start = !has_cluster && has_others && !self.is_dial_out();
        if is_first_start { self.start_timeout } else { self.timeout }
    }

    /// How many nodes form the cluster together; 0 without `peers`.
    pub(crate) fn initial_members(&self) -> usize {
        let listed = BTreeSet::from_iter(&self.peers).len();
        self.bootstrap_expect.map_or(listed, |count| count as usize)
    }

    /// Whether a cluster that this node creates starts from a backup or an imported file.
    pub(crate) fn has_initial_data(&self) -> bool {
        self.restore.is_some() || self.inspected.is_some()
    }
}
