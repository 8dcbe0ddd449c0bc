//! Keeps a first node that has lost its directory from starting a second cluster.
//!
//! Such a node has neither `join` nor `peers`, so only its old cluster can tell it, with a
//! [claim](crate::membership::claims). A node therefore listens for one before it creates a cluster.
//! If the claim comes later, and the node has never had another member, it stops. A marker makes
//! both refusals last, because the old cluster may be silent at the next start.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::address::split_address;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::random::random_node_id;
use quorumlite_base::role::Role;
use quorumlite_consensus::Timing;
use quorumlite_transport::{Build, ClusterId, Handler, Local, Peer, Server, Tls};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use crate::config::Config;
use crate::directory::home::HOME_FILE;
use crate::directory::{CLAIMED_MARKER, DataDirectory, MEMBERS_FILE, StoredIdentity, hex};
use crate::identity::Identity;
use crate::membership::claims;
use crate::replica::Replica;

/// How long a new node listens for a claim: the longest pause between two, and a handshake.
pub(super) const WAIT: Duration = claims::TIMEOUT.saturating_add(Duration::from_millis(250));

/// Waits for a claim, if the node is about to become the first of a cluster. Call it before an
/// import or a restore. `handler` answers requests meanwhile.
///
/// # Errors
/// `FORBIDDEN_CLUSTER` if a cluster claims the node, or has done so; those of listening.
pub(crate) async fn refuse_if_claimed(
    directory: &DataDirectory,
    config: &Config,
    handler: Arc<dyn Handler>,
) -> Result<()> {
    let Some(listen) = fixed_address(config) else { return Ok(()) };
    let dir = directory.path();
    let stored = directory.identity()?.filter(|stored| !stored.booting).unwrap_or_default();
    let cluster = stored.cluster_id.as_ref().map(hex).unwrap_or_default();
    let is_alone = config.join.is_empty() && config.peers.is_empty() && config.role == Role::Voter;
    if stored.cluster_id.is_none() && !is_alone {
        return Ok(());
    }
    let marker = fs::read_to_string(dir.join(CLAIMED_MARKER)).unwrap_or_default();
    if let Some((marked, claimant)) = marker.split_once('\n')
        && marked == cluster
    {
        return Err(claimed(dir, &cluster, claimant));
    }
    // A standalone database becomes a cluster when it first listens.
    let has_listened = dir.join(HOME_FILE).exists() || dir.join(MEMBERS_FILE).exists();
    let is_new = stored.cluster_id.is_none() || stored.is_bootstrap_node && !has_listened;
    if !is_alone || !is_new {
        return Ok(());
    }
    let Some(claimant) = listen_for_claim(listen, config, handler).await? else { return Ok(()) };
    let claimant = describe(&claimant);
    directory.save_file(CLAIMED_MARKER, &format!("{cluster}\n{claimant}"), true)?;
    Err(claimed(dir, &cluster, &claimant))
}

/// Returns the node that claims `address`, if one does in time.
async fn listen_for_claim(
    address: &str,
    config: &Config,
    handler: Arc<dyn Handler>,
) -> Result<Option<Peer>> {
    let caller = watch::Sender::new(None);
    let mut calls = caller.subscribe();
    let node_id = config.node_id.clone().map_or_else(random_node_id, Ok)?;
    let stored = StoredIdentity { node_id: node_id.clone(), ..Default::default() };
    let identity = Identity::new(stored, None, config, Vec::new());
    let tls = Tls::from_config(&config.security()?)?;
    let listener = Arc::new(ClaimListener { identity, caller });
    let server = Server::bind(address, tls, listener, handler).await?;
    let is_claim = |caller: &Option<Peer>| caller.as_ref().is_some_and(|c| c.claims(&node_id));
    _ = env::timeout(WAIT, calls.wait_for(is_claim)).await;
    // If a member has called, its cluster may be electing the leader that will claim the address.
    if calls.borrow().is_some() {
        let failover = Timing::new(config.failure_timeout).failover_time();
        _ = env::timeout(failover, calls.wait_for(is_claim)).await;
    }
    server.shutdown().await;
    let caller = calls.borrow().clone();
    Ok(caller.filter(|caller| caller.claims(&node_id)))
}

/// Stands for the node while it waits. It has no cluster ID, so joining nodes try again later.
struct ClaimListener {
    identity: Identity,
    /// The first node that has claimed this one, or else the last that has expected a member here.
    caller: watch::Sender<Option<Peer>>,
}

impl Local for ClaimListener {
    fn node_id(&self) -> String {
        self.identity.node_id()
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        None
    }

    fn build(&self) -> Build {
        self.identity.build()
    }

    fn is_insecure(&self) -> bool {
        self.identity.is_insecure()
    }

    fn admit(&self, peer: &Peer) -> Result<()> {
        if !peer.expects_member() {
            return Ok(());
        }
        self.caller.send_modify(|caller| {
            caller.take_if(|earlier| !earlier.claims(&self.node_id()));
            caller.get_or_insert_with(|| peer.clone());
        });
        // It would otherwise keep this connection, and send no new handshake once it leads.
        Err(Error::new(ErrorCode::NotAMember, "the node at this address is not that member"))
    }
}

/// Stops the node once a cluster claims it, if it has created its own and is still alone in that.
pub(crate) fn stop_when_claimed(
    replica: &Arc<Replica>,
    config: &Config,
    tracker: &TaskTracker,
    stop: &CancellationToken,
) {
    if fixed_address(config).is_none() {
        return;
    }
    let replica = replica.clone();
    let task = async move {
        let identity = replica.identity.clone();
        let claimant = describe(identity.claimant().await);
        let Ok(dir) = identity.path() else { return };
        let has_had_members = !replica.has_only_copy() || dir.join(MEMBERS_FILE).exists();
        if !identity.is_bootstrap_node() || has_had_members {
            return;
        }
        let cluster = identity.cluster_hex();
        let error = claimed(&dir, &cluster, &claimant);
        tracing::error!(%error, "this node is stopping");
        let marker = format!("{cluster}\n{claimant}");
        let saved = blocking(move || identity.save_file(CLAIMED_MARKER, &marker, true)).await;
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot record the claim");
        }
        replica.consensus.stop(error).await;
    };
    env::spawn_tracked(tracker, stop.clone().run_until_cancelled_owned(task).in_current_span());
}

/// The option `listen`, unless the system chooses the port. That may be any other node's old one.
fn fixed_address(config: &Config) -> Option<&str> {
    config.listen.as_deref().filter(|listen| split_address(listen).is_some_and(|at| at.1 != 0))
}

fn describe(claimant: &Peer) -> String {
    let at = claimant.address.as_ref().map(|address| format!(" at {address}")).unwrap_or_default();
    format!(
        "node {:?}{at} of cluster {} expects its member {:?} at this address",
        claimant.node_id,
        claimant.cluster_id.as_ref().map(hex).unwrap_or_default(),
        claimant.expects.as_deref().unwrap_or_default()
    )
}

/// `cluster` is the ID of the one that this node has created, or is empty.
fn claimed(dir: &Path, cluster: &str, claimant: &str) -> Error {
    let rescue = if cluster.is_empty() {
        ""
    } else {
        "save its writes with `quorumlite backup DIR FILE`, move its directory away, and "
    };
    let message = format!(
        "{claimant}. This node's directory may have been lost, so it does not run a second \
         cluster. To return to that cluster, {rescue}open this node with the addresses of its \
         members in peers or join. If a new cluster is intended, stop the old one or remove that \
         member from it, and delete {}",
        dir.join(CLAIMED_MARKER).display()
    );
    Error::new(ErrorCode::ForbiddenCluster, message)
}
