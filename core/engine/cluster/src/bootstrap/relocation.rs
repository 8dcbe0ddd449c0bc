//! Finds out, before Raft starts, whether a directory was copied or is at a new address.
//!
//! A copy for staging has the cluster's ID and its members' addresses, and may have its secret. On
//! the network it cannot be told from a member that has moved. So a node at a new address dials the
//! stored addresses only if `join` or `peers` names one of them. Otherwise it **avoids** them, also
//! in later runs, until a node at one of them has found it. It can still join the members behind
//! `join` and `peers`, which is how a whole cluster moves.
//!
//! A copy may also be an old one, which has forgotten its votes and the entries that it has
//! acknowledged. It therefore [rejoins](super::rejoin), unless it has no other voter and no leader
//! claims it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::role::Role;
use quorumlite_consensus::MemberEntry;
use quorumlite_consensus::integrity::{history, offline};
use quorumlite_log::Log;
use quorumlite_system::Database;
use quorumlite_transport::{Client, Local, resolve_service};

use super::claimed;
use super::discovery::HELLO_TIMEOUT;
use crate::config::Config;
use crate::directory::home::{HOME_FILE, Origin};
use crate::directory::{DIAL_OUT_MARKER, known_addresses};
use crate::identity::Identity;
use crate::membership::service::belongs_to;
use crate::replica::Replica;

/// What has happened to a directory since its node last ran.
pub(crate) struct Relocation {
    dir: PathBuf,
    /// The stored members. They are read only if the directory may have been copied or moved.
    members: Vec<MemberEntry>,
    /// The address of a leader that has claimed this node, although it is the only stored voter.
    leader: Option<String>,
    /// It is a copy, and other voters may rely on what it has forgotten.
    pub must_rejoin: bool,
    /// It listens at a new address, and avoids the stored ones.
    is_isolated: bool,
}

impl Relocation {
    /// Decides which addresses `identity` avoids. `address` is where the node listens, and
    /// `rejoining` has the members that an interrupted rejoin has found.
    ///
    /// # Errors
    /// `CONFIG_COPIED` for a copy at a new address that can reach no member; disk errors.
    pub(crate) async fn inspect(
        identity: &Arc<Identity>,
        config: &Config,
        address: Option<&str>,
        rejoining: &BTreeSet<String>,
    ) -> Result<Relocation> {
        let dir = identity.path()?;
        let has_dialled_out = config.is_dial_out() && dir.join(DIAL_OUT_MARKER).exists();
        let mut found = Relocation {
            dir,
            members: Vec::new(),
            leader: None,
            must_rejoin: false,
            is_isolated: false,
        };
        if identity.cluster_id().is_none() || address.is_none() && !has_dialled_out {
            return Ok(found);
        }
        let loading = identity.clone();
        let (home, origin) = blocking(move || loading.load_home()).await?;
        let is_copy = origin == Origin::Copy;
        let seeds = [&config.join[..], &config.peers].concat();
        let named = [&seeds[..], &Vec::from_iter(address.map(str::to_owned))].concat();
        if names_any(&named, &home.avoided).await {
            identity.set_avoided(BTreeSet::new());
        }
        if !is_copy && home.address.as_deref() == address {
            return Ok(found);
        }

        let (dir, reading) = (found.dir.clone(), identity.clone());
        found.members = blocking(move || stored_members(&dir, &reading)).await?;
        let me = identity.node_id();
        let listed = found.members.iter().find(|m| m.node_id == me);
        let before = listed.map(|m| m.info.address.as_str()).or(home.address.as_deref());
        // A dial-out replica has no address that could have stayed the same.
        let has_moved = address.is_none() || before != address;
        let others = found.other_addresses(&me);
        let stored = others.iter().map(String::as_str).chain(before).filter(|a| !a.is_empty());
        let stored: BTreeSet<_> = stored.map(str::to_owned).collect();
        // Without `join` and `peers`, only the files can show that this is not the member itself.
        let is_suspect = has_moved && (is_copy || !seeds.is_empty());
        if others.is_empty() {
            identity.set_avoided(BTreeSet::new());
        } else if is_suspect && !names_any(&seeds, &stored).await {
            identity.set_avoided(stored);
        }
        let avoids_any = !identity.avoided().is_empty();
        found.is_isolated = has_moved && avoids_any && address.is_some();

        // Damage that hides the members also fails the start, and so leads to a rejoin too.
        let votes_alone = |m: &MemberEntry| (m.role == Role::Voter) == (m.node_id == me);
        let is_only_voter = found.members.iter().all(votes_alone);
        found.must_rejoin = is_copy && address.is_some() && !is_only_voter;
        let is_stranded = is_copy && found.is_isolated && (is_only_voter || seeds.is_empty());
        if is_stranded && !names_any(&seeds, rejoining).await {
            return Err(found.explain(found.copied()));
        }
        // The cluster may have gained its other voters since the copy was made.
        if is_copy && address.is_some() && is_only_voter {
            found.leader = env::timeout(claimed::WAIT, identity.calling_leader()).await.ok();
            found.must_rejoin = found.leader.is_some();
        }
        if has_moved && avoids_any {
            tracing::warn!(
                "this node is in a new place, and join and peers name none of the addresses that \
                 it has stored for its cluster. It may be a copy, so it does not dial those. To make a \
                 copy a cluster of its own, run `quorumlite recover {}`",
                found.dir.display()
            );
        } else if found.must_rejoin {
            tracing::warn!("{}, and waits for a majority without it", found.copied().message());
        }
        if !found.must_rejoin && (is_copy || found.is_isolated) {
            identity.save_home().await;
        }
        Ok(found)
    }

    /// Call this once the node has entered its cluster. Later copies will differ from its files.
    pub(crate) async fn finish(self, replica: &Replica) {
        let is_new_device = replica.is_dial_out() && !self.dir.join(HOME_FILE).exists();
        if replica.address.is_some() || is_new_device {
            replica.identity.set_home_address(replica.address.clone());
            replica.identity.save_home().await;
        }
    }

    /// The addresses of the members other than `me`.
    pub(crate) fn other_addresses(&self, me: &str) -> Vec<String> {
        if self.members.is_empty() {
            return known_addresses(&self.dir);
        }
        let others = self.members.iter().filter(|m| m.node_id != me);
        others.map(|m| m.info.address.clone()).chain(self.leader.clone()).collect()
    }

    /// Refuses a copy that no majority will ever accept, before its files are touched.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if the original runs; `FORBIDDEN_CLUSTER` if a member has been recovered.
    pub(crate) async fn refuse_if_obsolete(&self, client: &Client, me: &Identity) -> Result<()> {
        let mut asked = Vec::new();
        for member in &self.members {
            asked.push(client.hello_to(&member.info.address, Some(&member.node_id), HELLO_TIMEOUT));
        }
        let hellos = join_all(asked).await;
        for (member, hello) in self.members.iter().zip(hellos) {
            match hello {
                Ok(peer) if peer.node_id == me.node_id() && peer.instance != me.instance() => {
                    return Err(belongs_to(member).context(self.copied().message()));
                }
                Err(e) if e.error().code() == ErrorCode::ForbiddenCluster => {
                    return Err(has_left(&member.info.address, e.into_error()));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Why the directory cannot simply open.
    pub(crate) fn copied(&self) -> Error {
        let message = format!("{} is a copy of a member's data directory", self.dir.display());
        Error::new(ErrorCode::ConfigCopied, message)
    }

    /// What to do about a copy that has found no majority.
    pub(crate) fn advice_for_copy(&self) -> String {
        format!(
            "it may have forgotten writes that it has acknowledged, and no healthy majority has \
             responded without it. Nothing was changed. Start the other members, and open it \
             again. If the directory was only moved, and its node has not run since it was copied, \
             run `quorumlite accept-move {}`",
            self.dir.display()
        )
    }

    /// Adds the ways out to an `error` of opening, if this node has avoided the stored addresses.
    pub(crate) fn explain(&self, error: Error) -> Error {
        use ErrorKind::{Config, Forbidden, Timeout, Unavailable};
        if !self.is_isolated || !matches!(error.kind(), Config | Forbidden | Timeout | Unavailable)
        {
            return error;
        }
        error.context(format!(
            "this node is at a new address, and join and peers name none of the members that it \
             knows, so it has not dialled them. If it is a copy, such as for staging, `quorumlite \
             recover {}` makes it a cluster of its own. If it is the member itself, put the \
             address of another member in join or peers. It failed to open",
            self.dir.display()
        ))
    }
}

/// The error for a member at `address` that has answered with another cluster's ID.
pub(super) fn has_left(address: &str, refusal: Error) -> Error {
    refusal.context(format!(
        "the member at {address} has left this cluster: if recover_lost_quorum started a new one \
         there, move this node's data directory away and join the new one"
    ))
}

/// The latest membership in `dir`; none if it has none, or is damaged. Blocks.
fn stored_members(dir: &Path, identity: &Identity) -> Result<Vec<MemberEntry>> {
    // Only an operator may discard such a history.
    history::check_divergence_marker(dir)?;
    let read = || -> Result<Vec<MemberEntry>> {
        if !Log::exists(&dir.join("log"))? {
            return Ok(Vec::new());
        }
        let (database, writer) = Database::open(dir)?;
        let applied = writer.applied().clone();
        drop(writer);
        database.close();
        let log = Log::open_read_only(&dir.join("log"), Some(identity.directory_id()))?;
        let summary = offline::summarize(&log, Some(&applied));
        // The log is read-only, so closing cannot fail.
        _ = log.close();
        Ok(summary.members)
    };
    match read() {
        Err(e) if e.kind() == ErrorKind::Corruption => Ok(Vec::new()),
        members => members,
    }
}

/// Whether one of `seeds` stands for one of `addresses`, in any spelling.
async fn names_any(seeds: &[String], addresses: &BTreeSet<String>) -> bool {
    if addresses.is_empty() {
        return false;
    }
    let nodes = join_all(seeds.iter().cloned().map(resolve_service)).await.concat();
    if nodes.iter().any(|node| addresses.contains(node)) {
        return true;
    }
    let (named, stored) =
        tokio::join!(resolve(nodes), resolve(addresses.iter().cloned().collect()));
    !named.is_disjoint(&stored)
}

/// What the `names` that resolve in time stand for.
async fn resolve(names: Vec<String>) -> BTreeSet<SocketAddr> {
    let mut lookups = Vec::new();
    for name in &names {
        lookups.push(env::timeout(HELLO_TIMEOUT, env::socket::look_up(name)));
    }
    let found = join_all(lookups).await;
    found.into_iter().flatten().flatten().flatten().collect()
}
