//! Bootstraps one cluster from nodes that are opened with the same `peers`, in any order.
//!
//! The node with the lowest ID creates the cluster, but only when all peers have reached each
//! other, none has a cluster, and all report the same set of nodes. So two nodes can never each
//! create a cluster. A node that lost its directory either learns of the existing cluster from a
//! peer, or waits for the peers that do not respond.
//!
//! With `bootstrap_expect`, DNS says who the peers are, and its answer can change. A node that has
//! reported a set keeps asking the machines of that set until it restarts, so it does not help to form
//! a second cluster with others. Nothing here can tell that two groups have answers with no running
//! node in common.
//!
//! Nodes with a file to import take precedence. They append its hash to the digest that they
//! report, so all peers choose the same node. One whose file does not exist appends a mark, so that
//! no cluster starts empty in its place.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use quorumlite_base::backoff::Backoff;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::role::Role;
use quorumlite_pages::PROGRESS_TARGET;
use quorumlite_transport::Local;
use sha2::{Digest, Sha256};

use super::context::{Bootstrap, JoinOptions};
use super::import::{lacks_import_file, missing_file};
use crate::config::Config;
use crate::peers::initial::InitialPeers;

const MIN_PAUSE: Duration = Duration::from_millis(50);
const BACKOFF: Backoff = Backoff::new(MIN_PAUSE, Duration::from_millis(500));

/// How long to wait for the remaining peers to join.
const JOIN_WAIT: Duration = Duration::from_secs(5);

/// Reported in place of the hash of an `import_file` that does not exist.
const MISSING_FILE: &str = "?";

/// The result of one round of handshakes.
enum Discovery {
    /// There is a cluster already.
    Cluster,
    /// No peer has a cluster. `first` is true if this node must create it.
    Complete { first: bool },
    /// The peers do not have one file to import.
    CannotImport(Error),
    /// The reason why some peer is not ready.
    Waiting(String),
}

impl Bootstrap {
    /// Creates a cluster with the nodes at `peers`, or joins the one that they have.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if the list names no other node, `Forbidden` if a peer rejects
    /// this node permanently, `Unavailable` (`JOIN_FAILED`) at the deadline. `CONFIG_RESTORE`
    /// tells the caller to restore or import into this directory and start again.
    pub(super) async fn bootstrap_or_join(
        &self,
        config: &Config,
        wanted: &JoinOptions,
        deadline: Instant,
    ) -> Result<()> {
        let peers = InitialPeers::of(config);
        peers.check_names().await?;
        let mut promised = BTreeSet::new();
        let mut failures = 0;
        let warn_at = env::now() + JOIN_WAIT;
        let mut reported = String::new();
        let lacks_file = lacks_import_file(config) && !config.has_initial_data();
        let import_hash = wanted.import_hash.as_deref().or(lacks_file.then_some(MISSING_FILE));
        loop {
            let missing = match self.discover(&peers, &mut promised, import_hash).await? {
                Discovery::Cluster => {
                    // DNS may no longer list the member that has answered.
                    let mut wanted = wanted.clone();
                    wanted.join.extend(promised);
                    self.join(&wanted, deadline).await?;
                    self.wait_for_all(peers.count, deadline).await;
                    return Ok(());
                }
                Discovery::CannotImport(error) => {
                    // Stay for another round, so that the other peers find the reason too.
                    env::sleep(BACKOFF.longest() * 2).await;
                    return Err(error);
                }
                Discovery::Complete { first: true } if config.has_initial_data() => {
                    return Err(Error::new(
                        ErrorCode::ConfigRestore,
                        "this peer must restore first",
                    ));
                }
                Discovery::Complete { first: true } => {
                    self.bootstrap(wanted, deadline).await?;
                    return self.wait_for_peers(peers.count, deadline).await;
                }
                Discovery::Complete { first: false } => {
                    "the first peer has not created the cluster yet".to_owned()
                }
                Discovery::Waiting(reason) => reason,
            };
            self.replica.check_running()?;
            let pause = BACKOFF.pause(failures);
            if env::now() + pause >= deadline {
                return Err(peers_missing(&missing));
            }
            // The error has only the last reason, which may be that a peer has given up first.
            if env::now() >= warn_at && missing != reported {
                tracing::warn!(target: PROGRESS_TARGET, "waiting for the peers: {missing}");
                reported = missing;
            }
            env::sleep(pause).await;
            failures += 1;
        }
    }

    /// Waits until a majority of the `count` initial peers has joined. Writes acknowledged earlier
    /// would exist on this node only.
    pub(super) async fn wait_for_peers(&self, count: usize, deadline: Instant) -> Result<()> {
        // Announcing an address tells the others that they can join.
        self.replica.identity.set_address(self.replica.address.clone());
        let majority = count / 2 + 1;
        loop {
            let members = self.consensus.membership.members();
            if members.iter().filter(|m| m.role == Role::Voter).count() >= majority {
                self.wait_for_all(count, deadline).await;
                return Ok(());
            }
            self.replica.check_running()?;
            if env::now() + MIN_PAUSE >= deadline {
                return Err(peers_missing(
                    "this node has created the cluster, but a majority has not joined yet",
                ));
            }
            env::sleep(MIN_PAUSE).await;
        }
    }

    /// Waits briefly for all peers. With two of three joined, the cluster tolerates no failure,
    /// which the caller would not expect.
    async fn wait_for_all(&self, all: usize, deadline: Instant) {
        let until = deadline.min(env::now() + JOIN_WAIT);
        while self.consensus.membership.members().iter().filter(|m| !m.info.joining).count() < all
            && self.replica.stopped().is_none()
            && env::now() + MIN_PAUSE < until
        {
            env::sleep(MIN_PAUSE).await;
        }
    }

    /// `promised` has the addresses of the set that this node has reported, if it has.
    async fn discover(
        &self,
        peers: &InitialPeers,
        promised: &mut BTreeSet<String>,
        import_hash: Option<&str>,
    ) -> Result<Discovery> {
        let me = self.replica.node_id();
        let instance = self.replica.identity.instance();
        let mut addresses = peers.resolve().await;
        let dropped = Vec::from_iter(promised.difference(&addresses).cloned());
        addresses.extend(dropped.iter().cloned());
        // A node may be unable to reach its own advertised address.
        let others: Vec<_> = addresses.iter().filter(|a| !self.peers.is_own(a)).cloned().collect();
        if others.is_empty() && !peers.has_shared_names {
            return Err(only_itself());
        }
        let mut names = BTreeMap::from([(me.to_owned(), instance.clone())]);
        let mut discovered = Vec::new();
        let mut missing = Vec::new();
        for (address, hello) in self.peers.handshake_all(others).await {
            match hello {
                // Only members announce an address. A joining node already knows the cluster ID.
                Ok(peer) if peer.cluster_id.is_some() && peer.address.is_some() => {
                    return Ok(Discovery::Cluster);
                }
                Ok(peer) if peer.cluster_id.is_some() => missing.push(format!(
                    "{:?} at {address} has a cluster ID but is not a member yet: it is \
                     starting, or the cluster it was joining is gone (then delete its directory, \
                     which holds no data)",
                    peer.node_id
                )),
                Ok(peer) if peer.node_id == me && peer.instance == instance => {}
                Ok(peer) => match names.insert(peer.node_id.clone(), peer.instance.clone()) {
                    None => discovered.push((address, peer)),
                    Some(_) => missing.push(format!(
                        "two nodes are called {:?}, or two addresses in peers reach the same node",
                        peer.node_id
                    )),
                },
                Err(e) if e.kind() == ErrorKind::Forbidden => {
                    return Err(e.context(format!("cannot bootstrap a cluster with {address}")));
                }
                Err(e) => missing.push(e.message().to_owned()),
            }
        }
        if !dropped.is_empty() {
            missing.push(format!(
                "peers no longer resolves to {}, which may be forming a cluster with this node. If \
                 that machine is gone, restart this node",
                dropped.join(", ")
            ));
        } else if addresses.len() != peers.count {
            let found = Vec::from_iter(addresses.iter().map(String::as_str)).join(", ");
            let count = peers.count;
            missing.push(format!("bootstrap_expect is {count}, but peers resolves to: {found}"));
        }
        if missing.is_empty() && names.len() != addresses.len() {
            missing.push(format!(
                "{} addresses reach {} nodes, including this one: list each node exactly once",
                addresses.len(),
                names.len()
            ));
        }
        if InjectedBug::BootstrapWithoutPeers.is_active()
            && peers.first().is_some_and(|first| self.peers.is_own(first))
        {
            return Ok(Discovery::Complete { first: true });
        }
        let peers_digest = missing.is_empty().then(|| digest(&names));
        let import_hash = import_hash.unwrap_or_default();
        self.replica.identity.set_peers_digest(peers_digest.clone().map(|d| d + import_hash));
        let Some(peers_digest) = peers_digest else {
            return Ok(Discovery::Waiting(missing.join("; ")));
        };
        *promised = addresses;
        let mut files = BTreeMap::from([(me, import_hash)]);
        for (address, peer) in &discovered {
            let reported = peer.peers_digest.as_deref().unwrap_or_default();
            let Some(hash) = reported.strip_prefix(&peers_digest) else {
                return Ok(Discovery::Waiting(format!(
                    "{:?} at {address} has not discovered the same nodes; was it opened with the \
                     same peers?",
                    peer.node_id
                )));
            };
            files.insert(&peer.node_id, hash);
        }
        let mut importers = files.iter().filter(|(_, hash)| !["", MISSING_FILE].contains(hash));
        let importer = importers.next();
        let lacking = files.iter().find(|(_, hash)| **hash == MISSING_FILE);
        if let (None, Some((node, _))) = (importer, lacking) {
            let finding =
                format!("the import_file of {node:?} does not exist, and no other peer has one");
            return Ok(Discovery::CannotImport(missing_file(finding)));
        }
        let (first, hash) = importer.or(files.first_key_value()).unwrap_or((&me, &""));
        Ok(match importers.find(|(_, other)| *other != hash) {
            Some((other, _)) => Discovery::CannotImport(different_files(first, other)),
            None => Discovery::Complete {
                first: *first == me || InjectedBug::DoubleBootstrap.is_active(),
            },
        })
    }
}

fn different_files(one: &str, other: &str) -> Error {
    let message = format!(
        "the peers {one:?} and {other:?} have different SQLite files to import: keep the one that \
         the cluster should start from, and move the others away"
    );
    Error::new(ErrorCode::ConfigLoad, message)
}

fn only_itself() -> Error {
    Error::invalid(
        "peers lists only this node itself: give every node the same list of all nodes, or omit \
         peers for a single-node cluster",
    )
}

fn peers_missing(reason: &str) -> Error {
    Error::new(
        ErrorCode::JoinFailed,
        format!("timed out waiting for all nodes in peers to bootstrap the cluster: {reason}"),
    )
}

/// A digest of the discovered nodes.
fn digest(nodes: &BTreeMap<String, Vec<u8>>) -> String {
    let mut hash = Sha256::new();
    for (name, instance) in nodes {
        for part in [name.as_bytes(), instance] {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
    }
    hash.finalize().iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}
