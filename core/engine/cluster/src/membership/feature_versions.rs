//! [`VersionUpgrade`]: the leader raises the cluster feature version once all members support it.
//! After that, no member can be downgraded.
//!
//! An increase is valid for one membership and term, and excludes older builds once it is
//! committed.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_system::COMMON_FEATURE_VERSION;
use quorumlite_transport::Local;
use tracing::Instrument;

use crate::peers::Peers;
use crate::peers::initial::InitialPeers;
use crate::replica::Replica;
use quorumlite_consensus::{Consensus, CurrentMembership, MemberEntry};

/// How often the leader checks the members' versions.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for a leader change.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// Raises the cluster's feature version once every member supports a newer one.
pub(crate) struct VersionUpgrade {
    consensus: Arc<Consensus>,
    peers: Arc<Peers>,
    replica: Arc<Replica>,
    initial_peers: InitialPeers,
}

impl VersionUpgrade {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        initial_peers: InitialPeers,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            peers: peers.clone(),
            replica: replica.clone(),
            initial_peers,
        })
    }

    /// Includes the cluster's feature version in later handshakes.
    pub(crate) fn publish_feature_version(&self) {
        self.replica
            .identity
            .follow_feature_version(self.consensus.system_database().feature_version());
    }

    fn may_be_raised(&self) -> bool {
        self.consensus.membership.feature_version()
            < self.replica.identity.build().newest_feature_version
    }

    /// Raises the feature version to the newest that all members support. Leader only. Pings every
    /// member, because one may have restarted with an older build.
    pub(crate) async fn raise_feature_version(&self) -> Result<()> {
        while self.may_be_raised() {
            let seen = self.consensus.membership.current_membership().await?;
            let Some(feature_version) = self.feature_version_for_all(&seen).await else {
                return Ok(());
            };
            if feature_version <= self.consensus.membership.feature_version() {
                return Ok(());
            }
            if let Some(index) =
                self.consensus.membership.raise_feature_version(&seen, feature_version).await?
            {
                tracing::info!(feature_version, index, "raising the cluster feature version");
                return Ok(());
            }
        }
        Ok(())
    }

    /// The newest feature version that all members and initial peers support, or `None` if unknown.
    async fn feature_version_for_all(&self, seen: &CurrentMembership) -> Option<u32> {
        let build = self.replica.identity.build();
        let members = seen.members();
        let common = COMMON_FEATURE_VERSION.min(build.newest_feature_version);
        if members.len() > 1 && self.consensus.membership.feature_version() < common {
            // This leader's entries use it already, so a member that is down must not delay it.
            return Some(common);
        }
        let others = members.iter().filter(|m| m.node_id != self.replica.node_id());
        let asked = join_all(others.map(|m| self.newest_feature_version_of(m))).await;
        let known =
            asked.into_iter().chain([Some(build.newest_feature_version)]).min().flatten()?;
        let coming = self.supported_by_initial_peers(&members).await;
        if members.len() == 1 && coming.contains(&None) {
            // An initial peer is unreachable, and may be the oldest build that can join.
            return Some(build.oldest_feature_version.max(common));
        }
        Some(coming.into_iter().flatten().fold(known, u32::min))
    }

    async fn newest_feature_version_of(&self, member: &MemberEntry) -> Option<u32> {
        Some(self.peers.ping_member(member).await?.newest_feature_version)
    }

    /// The newest feature version of each initial peer yet to join; `None` if unreachable.
    async fn supported_by_initial_peers(&self, members: &[MemberEntry]) -> Vec<Option<u32>> {
        if members.len() >= self.initial_peers.count {
            return Vec::new();
        }
        let is_other = |address: &&String| {
            !self.peers.is_own(address) && !members.iter().any(|m| m.info.address == **address)
        };
        let others = self.initial_peers.resolve().await.iter().filter(is_other).cloned().collect();
        let handshakes = self.peers.handshake_all(others).await.into_iter();
        handshakes
            // A peer that announces an address was already a member.
            .filter(|(_, hello)| hello.as_ref().map_or(true, |peer| peer.address.is_none()))
            .map(|(_, hello)| Some(hello.ok()?.build.newest_feature_version))
            .collect()
    }
}

/// The error for a new cluster that has no feature version yet.
pub(crate) fn no_feature_version_yet() -> Error {
    Error::new(
        ErrorCode::NotReady,
        "the cluster is bootstrapping and has no feature version yet; try again",
    )
}

/// Runs until the node stops or the cluster reaches this build's newest feature version.
pub(crate) fn start(upgrade: &Arc<VersionUpgrade>) {
    let weak = Arc::downgrade(upgrade);
    let task = async move {
        while let Some(upgrade) =
            weak.upgrade().filter(|upgrade| upgrade.replica.stopped().is_none())
        {
            if !upgrade.may_be_raised() {
                return;
            }
            // Subscribe first, so that no change is missed.
            let mut leader_watch = upgrade.consensus.leadership.watch_leader();
            if !upgrade.consensus.leadership.is_leader() {
                drop(upgrade);
                leader_watch.changed(env::now() + IDLE_INTERVAL).await;
                continue;
            }
            if let Err(e) = upgrade.raise_feature_version().await {
                tracing::debug!(error = %e, "the feature version was not raised");
            }
            drop(upgrade);
            env::sleep(POLL_INTERVAL).await;
        }
    };
    env::spawn(task.in_current_span());
}
