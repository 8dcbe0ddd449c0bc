//! How nodes that are all opened with the same `peers` make one cluster, in whatever order they start.
//!
//! The one whose name comes first begins it, but only once all have met all others, no directory of them
//! holds a cluster, and each says that it has met the same names. So two of them can never begin one each,
//! and a node whose directory was lost never begins anew beside those that still have the data: one of them
//! tells it of the cluster, or does not answer, and then it waits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::Mistake;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::role::Role;
use quorumlite_transport::Peer;
use sha2::{Digest, Sha256};

use super::join::JoinOptions;
use crate::ClusterCore;

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// How long the last ones may take that were there a moment ago.
const JOIN_WAIT: Duration = Duration::from_secs(5);

/// What one look at all peers has shown.
enum Discovery {
    /// There is a cluster already.
    Cluster,
    /// None of them has one. Whether this node is to begin it.
    Complete { first: bool },
    /// Not all of them are ready, and why.
    Waiting(String),
}

impl ClusterCore {
    /// Makes a cluster with the nodes at `peers`, or joins the one that they have.
    ///
    /// # Errors
    /// `Config` (`CONFIG_PEERS`) where the list names nobody else, `Forbidden` where one of them refuses this
    /// node for good, `Unavailable` (`PEERS_MISSING`) when the deadline passes.
    pub(super) async fn bootstrap_or_join(
        &self,
        peers: &[String],
        wanted: &JoinOptions,
        deadline: Instant,
    ) -> Result<()> {
        let mut pause = MIN_BACKOFF;
        loop {
            let missing = match self.discover(peers).await? {
                Discovery::Cluster => {
                    self.join(wanted, deadline).await?;
                    self.wait_for_all(peers, deadline).await;
                    return Ok(());
                }
                Discovery::Complete { first: true } => {
                    self.bootstrap(wanted, deadline).await?;
                    return self.wait_for_peers(peers, deadline).await;
                }
                Discovery::Complete { first: false } => {
                    "the first of them has not begun the cluster yet".to_owned()
                }
                Discovery::Waiting(why) => why,
            };
            if let Some(e) = self.stopped() {
                return Err(e);
            }
            if env::now() + pause >= deadline {
                return Err(peers_missing(&missing));
            }
            env::sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    /// Lets the others in, and waits until a majority of them is: what this node acknowledged alone would be lost
    /// with it, without a word.
    pub(super) async fn wait_for_peers(&self, peers: &[String], deadline: Instant) -> Result<()> {
        // From here on it is a member, whom the others join.
        self.identity.set_address(self.own_address());
        let majority = distinct(peers).len() / 2 + 1;
        loop {
            let members = self.consensus.members();
            if members.iter().filter(|m| m.role == Role::Voter).count() >= majority {
                self.wait_for_all(peers, deadline).await;
                return Ok(());
            }
            if let Some(e) = self.stopped() {
                return Err(e);
            }
            if env::now() + MIN_BACKOFF >= deadline {
                return Err(peers_missing(
                    "this node has begun it, and a majority has not joined yet",
                ));
            }
            env::sleep(MIN_BACKOFF).await;
        }
    }

    /// Waits until all are in, for a while: of three nodes of which two are members none may be lost, and whoever lists
    /// three counts on that as soon as one is open.
    async fn wait_for_all(&self, peers: &[String], deadline: Instant) {
        let until = deadline.min(env::now() + JOIN_WAIT);
        let all = distinct(peers).len();
        while self.consensus.members().iter().filter(|m| !m.info.joining).count() < all
            && self.stopped().is_none()
            && env::now() + MIN_BACKOFF < until
        {
            env::sleep(MIN_BACKOFF).await;
        }
    }

    async fn discover(&self, peers: &[String]) -> Result<Discovery> {
        let me = self.node_id();
        let instance = self.request_ids.instance();
        let addresses = distinct(peers);
        // It may not reach itself by the name that the others use.
        let others: Vec<_> = addresses.iter().filter(|a| !self.is_own(a)).cloned().collect();
        if others.is_empty() {
            return Err(only_itself());
        }
        let mut names = BTreeMap::from([(me.to_owned(), instance.clone())]);
        let (mut discovered, mut missing) = (Vec::new(), Vec::new());
        for (address, hello) in self.handshake_all(others).await {
            match hello {
                // Only a member says where it is: one that has begun to join knows the cluster's id already.
                Ok(peer) if peer.cluster_id.is_some() && peer.address.is_some() => {
                    return Ok(Discovery::Cluster);
                }
                Ok(peer) if peer.cluster_id.is_some() => missing.push(format!(
                    "{:?} at {address} knows a cluster and is no member yet: it is starting, or the cluster that \
                     it was to join is gone: then its directory holds nothing, and may go",
                    peer.node_id
                )),
                Ok(peer) if peer.node_id == me && peer.instance == instance => {}
                Ok(peer) => match names.insert(peer.node_id.clone(), peer.instance.clone()) {
                    None => discovered.push((address, peer)),
                    Some(_) => missing.push(format!(
                        "two nodes are called {:?}, or two addresses lead to it",
                        peer.node_id
                    )),
                },
                Err(e) if e.kind() == ErrorKind::Forbidden => {
                    return Err(e.context(format!("cannot make a cluster with {address}")));
                }
                Err(e) => missing.push(e.message().to_owned()),
            }
        }
        if missing.is_empty() && names.len() != addresses.len() {
            missing.push(format!(
                "{} addresses lead to {} nodes, this one among them: each must lead to one",
                addresses.len(),
                names.len()
            ));
        }
        if Mistake::BootstrapWithoutPeers.is_made()
            && peers.first().is_some_and(|first| self.is_own(first))
        {
            return Ok(Discovery::Complete { first: true });
        }
        let peers_digest = missing.is_empty().then(|| digest(&names));
        self.identity.set_peers_digest(peers_digest.clone());
        let Some(peers_digest) = peers_digest else {
            return Ok(Discovery::Waiting(missing.join("; ")));
        };
        let differs =
            |(_, peer): &&(String, Peer)| peer.peers_digest.as_ref() != Some(&peers_digest);
        Ok(match discovered.iter().find(differs) {
            None => Discovery::Complete {
                first: names
                    .keys()
                    .next()
                    .is_some_and(|first| first == me || Mistake::DoubleBootstrap.is_made()),
            },
            Some((address, peer)) => Discovery::Waiting(format!(
                "{:?} at {address} has not met the same nodes; was it opened with the same peers?",
                peer.node_id
            )),
        })
    }
}

fn distinct(peers: &[String]) -> BTreeSet<String> {
    peers.iter().cloned().collect()
}

/// # Errors
/// `Config` (`CONFIG_PEERS`) where a name stands for several machines: each of them could begin a cluster with
/// others that it happens to reach.
pub(super) async fn refuse_shared_names(peers: &[String]) -> Result<()> {
    for peer in peers {
        // Who cannot be found is missing, for now.
        let Ok(found) = env::socket::look_up(peer).await else { continue };
        let found: BTreeSet<_> = found.collect();
        let v4 = found.iter().filter(|address| address.is_ipv4()).count();
        if v4.max(found.len() - v4) > 1 {
            return Err(Error::config(
                "CONFIG_PEERS",
                format!(
                    "{peer} stands for several machines ({} addresses): peers needs one name or address for each \
                     node; names for several are for join",
                    found.len()
                ),
            ));
        }
    }
    Ok(())
}

fn only_itself() -> Error {
    Error::config(
        "CONFIG_PEERS",
        "peers names only this node itself: name all nodes of the cluster, the same list on each; a cluster of one \
         node needs none",
    )
}

fn peers_missing(why: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "PEERS_MISSING",
        format!(
            "a new cluster begins once all nodes in peers have met, and they have not in time: {why}"
        ),
    )
}

/// Equal for nodes that have met the same ones.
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
