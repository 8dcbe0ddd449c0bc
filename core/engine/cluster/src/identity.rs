//! [`Identity`]: what this node presents in handshakes, and which peers it accepts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk;
use quorumlite_base::sync::RwLock;
use quorumlite_log::Log;
use quorumlite_pages::MAIN;
use quorumlite_system::{Database, FeatureVersions};
use quorumlite_transport::{
    Build, ClusterId, Local, Peer, Security, Token, Traffic, resolve_service,
};
use sha2::{Digest, Sha256};
use tokio::sync::SetOnce;

use crate::config::Config;
use crate::directory::home::{Home, Origin};
use crate::directory::outbox_files::OutboxFiles;
use crate::directory::sign_out::other_token_name;
use crate::directory::{
    DIAL_OUT_MARKER, DataDirectory, REJOIN_MARKER, STAGING_DIR, SUPERSEDED_MARKER, StoredIdentity,
    hex,
};
use quorumlite_base::random::{random_id, random_node_id};
use quorumlite_consensus::{Addresses, DirectoryId};

/// Peers retry constantly, so a refusal that has not recurred for this long is obsolete.
const REFUSAL_TTL: Duration = Duration::from_secs(15);

/// The file with the certificate authorities that a device trusts, once they differ from its
/// token's.
const AUTHORITIES: &str = "quorumlite.authorities";

/// This node's identity; it changes once, when a joining node learns its cluster.
pub struct Identity {
    stored: RwLock<StoredIdentity>,
    /// `None` in a client, and after shutdown, when another process may own the directory.
    directory: RwLock<Option<Arc<DataDirectory>>>,
    feature_versions: FeatureVersions,
    is_insecure: bool,
    /// The feature version of its cluster, once that has one.
    feature_version: RwLock<Arc<AtomicU32>>,
    /// This node's address, once it is a member.
    address: RwLock<Option<String>>,
    /// A random ID that changes each time the node is opened.
    instance: Vec<u8>,
    /// During bootstrap, a digest of the peers that this node has discovered.
    peers_digest: RwLock<Option<String>>,
    /// The addresses that other members have announced.
    addresses: Addresses,
    /// The last refusal caused by an incompatible build, and its time.
    other_build: RwLock<Option<(Error, Instant)>>,
    /// The first node of another cluster that has claimed this one as its member.
    claimant: SetOnce<Peer>,
    /// The address of the first leader of this cluster that has dialled this node as its member.
    calling_leader: SetOnce<String>,
    leads: AtomicBool,
    home: RwLock<Home>,
    traffic: Arc<Traffic>,
    token: RwLock<Option<Arc<Token>>>,
}

impl Identity {
    pub fn new(
        stored: StoredIdentity,
        directory: Option<Arc<DataDirectory>>,
        config: &Config,
        instance: Vec<u8>,
    ) -> Self {
        Identity {
            stored: RwLock::new(stored),
            directory: RwLock::new(directory),
            feature_versions: config.feature_versions(),
            is_insecure: config.insecure,
            feature_version: RwLock::default(),
            address: RwLock::new(None),
            peers_digest: RwLock::new(None),
            instance,
            addresses: Addresses::default(),
            other_build: RwLock::new(None),
            claimant: SetOnce::new(),
            calling_leader: SetOnce::new(),
            leads: AtomicBool::new(false),
            home: RwLock::default(),
            traffic: Arc::default(),
            token: RwLock::new(None),
        }
    }

    /// The addresses that other members have announced.
    pub(crate) fn addresses(&self) -> Addresses {
        self.addresses.clone()
    }

    /// The newest token that this device has been given.
    pub fn token(&self) -> Option<Arc<Token>> {
        self.token.read().clone()
    }

    /// Replaces the device's token if `new` is newer, and returns whether it is. Passes it to
    /// `on_change` first.
    ///
    /// # Errors
    /// `CONFIG_TOKEN_NAME`; `CONFIG_INVALID` without a token; `FORBIDDEN_CLUSTER`.
    pub(crate) fn renew_token(
        &self,
        new: Token,
        on_change: impl FnOnce(Token) -> Result<()>,
    ) -> Result<bool> {
        let mut current = self.token.write();
        let Some(old) = current.as_ref().map(|token| &token.credential) else {
            let message = "this node is open without a token: close it, and open it with one";
            return Err(Error::invalid(message));
        };
        if new.credential.name != old.name {
            return Err(other_token_name(&old.name, &new.credential.name));
        }
        if new.credential.cluster_id != old.cluster_id {
            let message = "the token is of another cluster: call sign_out first, or use another \
                           directory";
            return Err(Error::new(ErrorCode::ForbiddenCluster, message));
        }
        // Issuing the newer one has made the other invalid.
        if new.credential.index <= old.index {
            return Ok(false);
        }
        on_change(new.clone())?;
        *current = Some(Arc::new(new));
        Ok(true)
    }

    /// The names and patterns with which that token was issued. They ignore updates, so that a
    /// handle never stands for another database after a restart.
    fn token_databases(&self) -> Option<Vec<String>> {
        self.token().map(|token| [&token.databases[..], &token.read_only].concat())
    }

    /// The database of a handle whose options name none: `main`, unless this device has only
    /// others. It is then the first that its token names.
    pub fn default_database(&self) -> String {
        let names = self.token_databases().filter(|all| all.iter().all(|name| name != MAIN));
        names.into_iter().flatten().find(|name| !name.contains('*')).unwrap_or(MAIN.to_owned())
    }

    /// Reports this feature version in later handshakes.
    pub(crate) fn follow_feature_version(&self, feature_version: Arc<AtomicU32>) {
        *self.feature_version.write() = feature_version;
    }

    /// Announces `address` in later handshakes.
    pub(crate) fn set_address(&self, address: Option<String>) {
        *self.address.write() = address;
    }

    /// Sets or clears the digest that handshakes carry during bootstrap.
    pub(crate) fn set_peers_digest(&self, peers_digest: Option<String>) {
        *self.peers_digest.write() = peers_digest;
    }

    /// A recent refusal caused by incompatible builds, if any.
    pub(crate) fn build_refusal(&self) -> Option<Error> {
        let refusal = self.other_build.read();
        refusal.as_ref().filter(|(_, at)| env::since(*at) < REFUSAL_TTL).map(|(e, _)| e.clone())
    }

    /// Waits until another cluster claims this node as its member.
    pub(crate) async fn claimant(&self) -> &Peer {
        self.claimant.wait().await
    }

    /// Waits until another node dials this one as the leader of its cluster. Returns its address.
    pub(crate) async fn calling_leader(&self) -> String {
        self.calling_leader.wait().await.clone()
    }

    /// Sets whether later handshakes come from a leader.
    pub(crate) fn set_leads(&self, leads: bool) {
        self.leads.store(leads, Ordering::Release);
    }

    /// Reads the directory's [`Home`], and avoids its addresses from now on. Blocks.
    pub(crate) fn load_home(&self) -> Result<(Home, Origin)> {
        let (home, origin) = Home::load(self.directory.read().as_ref().ok_or_else(Error::closed)?)?;
        *self.home.write() = home.clone();
        Ok((home, origin))
    }

    /// See [`Home::save`]. A failure is only logged, because a node with a full disk must open.
    pub(crate) async fn save_home(&self) {
        let Some(directory) = self.directory.read().clone() else { return };
        let home = self.home.read().clone();
        if let Err(error) = blocking(move || home.save(&directory)).await {
            tracing::warn!(%error, "cannot record where this node runs");
        }
    }

    /// See [`Home::address`].
    pub(crate) fn set_home_address(&self, address: Option<String>) {
        self.home.write().address = address;
    }

    /// See [`Home::avoided`].
    pub(crate) fn avoided(&self) -> BTreeSet<String> {
        self.home.read().avoided.clone()
    }

    pub(crate) fn set_avoided(&self, addresses: BTreeSet<String>) {
        self.home.write().avoided = addresses;
    }

    /// The nodes behind an address in `join` or `peers`. A service name may list an avoided address
    /// only after the node has started.
    pub(crate) async fn resolve_seed(&self, seed: String) -> Vec<String> {
        let nodes = resolve_service(seed.clone()).await;
        for node in &nodes {
            if *node != seed {
                self.note_member_at(node);
            }
        }
        nodes
    }

    /// Records that a node of this cluster is at `address`. If that is an avoided one, this node is
    /// in the cluster that those belong to.
    pub(crate) fn note_member_at(&self, address: &str) {
        let mut home = self.home.write();
        if home.avoided.contains(address) {
            home.avoided.clear();
        }
    }

    /// Releases the directory lock.
    pub fn release(&self) {
        self.directory.write().take();
    }

    /// Binds this directory to `cluster` permanently.
    ///
    /// # Errors
    /// `Forbidden` if it belongs to another cluster.
    pub(crate) fn adopt(&self, cluster: ClusterId) -> Result<()> {
        let mine = self.stored.read().cluster_id;
        match mine {
            Some(mine) if mine == cluster => Ok(()),
            Some(mine) => Err(other_cluster(&mine, &cluster)),
            None => {
                if let Some(token) = self.token() {
                    let directory = self.directory.read();
                    let directory = directory.as_ref().ok_or_else(Error::closed)?;
                    directory.save_token_name(&token.credential.name)?;
                }
                self.change(|stored| stored.cluster_id = Some(cluster))
            }
        }
    }

    /// Records that this node creates `cluster`, or resumes an interrupted bootstrap. Returns false
    /// if the node has started to join a cluster, whose ID must never be used for a second one.
    pub(crate) fn create_cluster(&self, cluster: ClusterId) -> Result<bool> {
        let (begun, is_bootstrap_node) = {
            let stored = self.stored.read();
            (stored.cluster_id.is_some(), stored.is_bootstrap_node)
        };
        if begun {
            return Ok(is_bootstrap_node);
        }
        self.change(|stored| {
            stored.cluster_id = Some(cluster);
            stored.is_bootstrap_node = true;
        })?;
        Ok(true)
    }

    /// Whether this node created its cluster.
    pub(crate) fn is_bootstrap_node(&self) -> bool {
        self.stored.read().is_bootstrap_node
    }

    pub fn directory_id(&self) -> DirectoryId {
        self.stored.read().directory_id
    }

    /// Makes this an empty directory of the same node, which can only join its cluster.
    pub(crate) fn replace_directory_id(&self, id: DirectoryId) -> Result<()> {
        self.change(|stored| {
            stored.directory_id = id;
            stored.is_bootstrap_node = false;
        })
    }

    /// As [`DataDirectory::save_file`], while this process owns the directory.
    pub(crate) fn save_file(&self, name: &str, text: &str, durably: bool) -> Result<()> {
        self.directory.read().as_ref().ok_or_else(Error::closed)?.save_file(name, text, durably)
    }

    /// Changes the identity, on disk first.
    fn change(&self, change: impl FnOnce(&mut StoredIdentity)) -> Result<()> {
        let mut stored = self.stored.write();
        let mut changed = stored.clone();
        change(&mut changed);
        let directory = self.directory.read();
        directory.as_ref().ok_or_else(Error::closed)?.save_identity(&changed)?;
        *stored = changed;
        Ok(())
    }

    /// The error of a member whose log is gone.
    pub(crate) fn lost_log(&self) -> Error {
        self.directory.read().as_ref().map_or_else(Error::closed, |directory| directory.lost_log())
    }

    /// The path of the data directory.
    pub(crate) fn path(&self) -> Result<PathBuf> {
        self.directory.read().as_ref().map(|d| d.path().to_owned()).ok_or_else(Error::closed)
    }

    /// Whether the directory is still at the path where it was opened.
    pub fn is_in_place(&self) -> bool {
        self.directory.read().as_ref().is_some_and(|directory| directory.is_in_place())
    }

    /// The folder for the temporary files of loads and backups. It is emptied when the node opens.
    pub fn staging_dir(&self) -> Result<PathBuf> {
        let directory = self.directory.read();
        directory.as_ref().map(|d| d.path().join(STAGING_DIR)).ok_or_else(Error::closed)
    }

    /// As [`Identity::staging_dir`], or the system's temporary folder if `bytes` do not fit there.
    /// Other users share that folder, so create a private subfolder with a random name.
    pub fn staging_dir_for(&self, bytes: u64) -> Result<PathBuf> {
        let own = self.staging_dir()?;
        Ok(own.parent().and_then(|dir| disk::alternative_to(dir, bytes)).unwrap_or(own))
    }

    /// The cluster's id in hexadecimal; empty before the node has one.
    pub fn cluster_hex(&self) -> String {
        self.cluster_id().as_ref().map(hex).unwrap_or_default()
    }
}

/// Not `FORBIDDEN_CLUSTER`: the peer's own cluster is intact and continues without this node.
fn wrong_node(expected: &str) -> Error {
    Error::new(
        ErrorCode::ForbiddenPeer,
        format!(
            "the member {expected:?} is no longer at this address: the node there belongs to \
             another cluster, or has lost its directory and created a new cluster"
        ),
    )
}

fn other_cluster(mine: &ClusterId, theirs: &ClusterId) -> Error {
    Error::new(
        ErrorCode::ForbiddenCluster,
        format!(
            "the nodes belong to different clusters, {} and {}; check the addresses in join, or \
             stop the node that should move, and move its data directory away, and its database \
             files too. SQLite can still read its writes from those files",
            hex(mine),
            hex(theirs)
        ),
    )
}

impl Local for Identity {
    fn node_id(&self) -> String {
        self.stored.read().node_id.clone()
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        self.stored.read().cluster_id
    }

    fn build(&self) -> Build {
        Build {
            feature_version: self.feature_version(),
            oldest_feature_version: self.feature_versions.oldest,
            newest_feature_version: self.feature_versions.newest,
        }
    }

    fn feature_version(&self) -> u32 {
        self.feature_version.read().load(Ordering::Acquire)
    }

    fn address(&self) -> Option<String> {
        self.address.read().clone()
    }

    fn instance(&self) -> Vec<u8> {
        self.instance.clone()
    }

    fn peers_digest(&self) -> Option<String> {
        self.peers_digest.read().clone()
    }

    fn leads(&self) -> bool {
        self.leads.load(Ordering::Acquire)
    }

    fn check_may_dial(&self, address: &str) -> Result<()> {
        // A name may be pinned to one of its machines.
        let name = address.split('@').next().unwrap_or(address);
        if !self.home.read().avoided.contains(name) {
            return Ok(());
        }
        let message = format!(
            "{address} is not dialled, because this node may be a copy from the cluster there; if \
             it belongs to that cluster, put this address in join or peers"
        );
        Err(Error::new(ErrorCode::PeerUnreachable, message))
    }

    fn is_insecure(&self) -> bool {
        self.is_insecure
    }

    fn traffic(&self) -> Arc<Traffic> {
        self.traffic.clone()
    }

    fn stored_authorities(&self) -> Option<String> {
        String::from_utf8(std::fs::read(self.path().ok()?.join(AUTHORITIES)).ok()?).ok()
    }

    fn store_authorities(&self, text: &str) {
        if let Err(error) = self.save_file(AUTHORITIES, text, true) {
            tracing::warn!(%error, "cannot store the cluster's new certificate authorities");
        }
    }

    fn on_hello(&self, peer: &Peer) {
        if let Some(address) = &peer.address
            && peer.cluster_id.is_some()
            && peer.cluster_id == self.cluster_id()
        {
            self.note_member_at(address);
            self.addresses.record(&peer.node_id, address);
            if peer.leads {
                _ = self.calling_leader.set(address.clone());
            }
        }
    }

    fn on_incompatible_build(&self, refusal: &Error) {
        *self.other_build.write() = Some((refusal.clone(), env::now()));
    }

    fn admit(&self, peer: &Peer) -> Result<()> {
        if peer.cluster_id != self.cluster_id() && peer.claims(&self.stored.read().node_id) {
            _ = self.claimant.set(peer.clone());
        }
        match (self.cluster_id(), peer.cluster_id) {
            (Some(mine), Some(theirs)) if mine != theirs => {
                let stored = self.stored.read();
                let is_expected = peer.expects.as_ref() == Some(&stored.node_id);
                match &peer.expects {
                    Some(expected) if stored.is_bootstrap_node || !is_expected => {
                        Err(wrong_node(expected))
                    }
                    _ => Err(other_cluster(&mine, &theirs)),
                }
            }
            _ => Ok(()),
        }
    }
}

/// The error for opening `dir`, whose node is `actual`, with the `node_id` `wanted`.
pub fn wrong_node_id(dir: &Path, actual: &str, wanted: &str) -> Error {
    Error::invalid(format!(
        "the data directory {} belongs to node {actual:?}, not {wanted:?}; leave node_id out or \
         choose another directory",
        dir.display()
    ))
}

fn is_superseded(dir: &Path, stored: &StoredIdentity) -> bool {
    let marked = std::fs::read_to_string(dir.join(SUPERSEDED_MARKER));
    marked.is_ok_and(|marked| Some(marked) == stored.cluster_id.as_ref().map(hex))
}

/// The error for opening `dir`, whose node was the only voter until a learner was recovered.
pub(crate) fn superseded(dir: &Path) -> Error {
    let message = format!(
        "a learner of this cluster now belongs to another, probably because recover_lost_quorum \
         has made it this node's successor. Each may have writes that the other lacks. To join \
         the successor, move this node's data directory and its database files away, and keep \
         them: SQLite can read its writes from those files. If it is no successor, stop it, \
         delete {}, start this node, and remove that member",
        dir.join(SUPERSEDED_MARKER).display()
    );
    Error::new(ErrorCode::ForbiddenCluster, message)
}

pub(crate) fn load_identity(
    config: &Config,
    directory: &Arc<DataDirectory>,
    instance: Vec<u8>,
) -> Result<Identity> {
    let has_log = Log::exists(&directory.path().join("log"))?;
    let is_rejoining = directory.path().join(REJOIN_MARKER).exists();
    let stored = match (directory.identity()?, &config.node_id) {
        (None, _) if has_log || Database::path_in(directory.path()).exists() => {
            return Err(directory.lost_identity());
        }
        (Some(stored), _) if stored.booting => {
            return Err(Error::invalid(format!(
                "loading a file into {} was interrupted: open it with import_file or restore \
                 again, or remove it",
                directory.path().display()
            )));
        }
        // The cluster's id is written after the log's first segment.
        (Some(stored), _) if stored.cluster_id.is_some() && !has_log && !is_rejoining => {
            return Err(directory.lost_log());
        }
        (Some(stored), Some(wanted)) if stored.node_id != *wanted => {
            return Err(wrong_node_id(directory.path(), &stored.node_id, wanted));
        }
        (Some(stored), _) if stored.recovering => {
            return Err(Error::new(
                ErrorCode::ConfigRecovery,
                format!(
                    "recover_lost_quorum was interrupted in {}: call it again, then open the node",
                    directory.path().display()
                ),
            ));
        }
        (Some(stored), _) if is_superseded(directory.path(), &stored) => {
            return Err(superseded(directory.path()));
        }
        (Some(stored), _) => stored,
        (None, wanted) => {
            let node_id = match wanted {
                Some(id) => id.clone(),
                None => random_node_id()?,
            };
            let directory_id = random_id()?;
            let stored = StoredIdentity { node_id, directory_id, ..Default::default() };
            directory.save_identity(&stored)?;
            stored
        }
    };
    let token = config.parsed_token()?;
    if let Some(token) = token.as_ref().filter(|_| stored.cluster_id.is_some()) {
        check_token_name(directory, token)?;
    }
    // The cluster would reject those writes, because only their token may send them.
    let has_credentials = token.is_none() && !matches!(config.security()?, Security::Plain);
    if has_credentials && OutboxFiles::of(directory.path()).has_writes_of_other(0)? {
        let message = "the outbox of this device has writes of a token: open it with that token \
                       until they are sent, or call sign_out";
        return Err(Error::new(ErrorCode::ConfigTokenName, message));
    }
    let identity = Identity::new(stored, Some(directory.clone()), config, instance);
    *identity.token.write() = token.map(Arc::new);
    // The cluster would reject the writes that its outbox accepts meanwhile.
    if config.is_dial_out()
        && matches!(config.security()?, Security::Plain)
        && std::fs::read(config.dir().join(DIAL_OUT_MARKER)).is_ok_and(|text| text == b"token")
    {
        let message = "this directory belongs to a device: pass its token, even an expired one";
        return Err(Error::invalid(message));
    }
    quorumlite_pages::markers::set_has_token(directory.path(), identity.token().is_some())?;
    Ok(identity)
}

/// Fails if `directory`, which belongs to a cluster, has the data of a token with another name.
fn check_token_name(directory: &DataDirectory, token: &Token) -> Result<()> {
    let name = token.credential.name.as_str();
    match directory.token_name()? {
        Some(old) if old != name => Err(other_token_name(&old, name)),
        // Version 0.3 did not store the name.
        None if directory.path().join(DIAL_OUT_MARKER).exists() => {
            if OutboxFiles::of(directory.path()).has_writes_of_other(token.device_id)? {
                let message = "the outbox of this device has writes of another token: open it once \
                               with that token, even an expired one, or call sign_out";
                return Err(Error::new(ErrorCode::ConfigTokenName, message));
            }
            directory.save_token_name(name)
        }
        _ => Ok(()),
    }
}

/// What the cluster uses for a device's client ID or idempotency key. A device can read those of
/// others in its replica, and could otherwise use them first to suppress their writes.
pub(crate) fn scoped_id(device_id: u64, id: &[u8]) -> [u8; 16] {
    let hash = Sha256::digest([b"quorumlite device", &device_id.to_be_bytes()[..], id].concat());
    std::array::from_fn(|i| hash[i])
}
