//! [`Build`]: the feature versions that a binary supports, and the compatibility check.

use std::fmt;

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::{Lane, Local, Peer};

/// What a node's binary can replicate.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Build {
    /// The cluster's current feature version as known to this node, or 0 if there is none yet.
    pub feature_version: u32,
    /// The oldest feature version that the build supports.
    pub oldest_feature_version: u32,
    /// The newest feature version that the build supports.
    pub newest_feature_version: u32,
}

impl Build {
    /// Whether this previously accepted build is compatible with a node that is now at
    /// `feature_version`.
    pub(super) fn supports(&self, feature_version: u32) -> bool {
        // Feature versions only rise: either node may not have applied the latest raise yet.
        let feature_version = feature_version.max(self.feature_version);
        feature_version == 0
            || (self.oldest_feature_version..=self.newest_feature_version)
                .contains(&feature_version)
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.oldest_feature_version, self.newest_feature_version) {
            (oldest, newest) if oldest == newest => write!(f, "feature version {newest}"),
            (oldest, newest) => write!(f, "feature versions {oldest} to {newest}"),
        }
    }
}

/// The check that both sides make: both builds must support the feature version of the cluster.
pub(super) fn check_compatible(local: &dyn Local, peer: &Peer) -> Result<()> {
    let ours = local.build();
    let me = local.node_id();
    let node = &peer.node_id;
    let Some(advice) = advice((&me, &ours), (node, &peer.build)) else { return Ok(()) };
    let refusal = Error::new(
        ErrorCode::ForbiddenVersion,
        format!(
            "nodes {me:?} ({ours}) and {node:?} ({}) do not replicate to each other: {advice}. \
             Reads at \"none\" and \"session\" still work",
            peer.build
        ),
    );
    // A replica's build is never the reason why a member has no leader.
    if peer.lane != Lane::Replica {
        local.on_incompatible_build(&refusal);
    }
    Err(refusal)
}

/// Repeats [`check_compatible`] for an accepted peer, since the cluster's feature version may have
/// risen.
pub fn recheck_compatible(local: &dyn Local, peer: &Peer) -> Result<()> {
    if peer.build.supports(local.feature_version()) {
        Ok(())
    } else {
        check_compatible(local, peer)
    }
}

/// Advice for two incompatible nodes, or `None` if they are compatible.
fn advice(a: (&str, &Build), b: (&str, &Build)) -> Option<String> {
    let feature_version = match a.1.feature_version.max(b.1.feature_version) {
        // The lowest feature version at which the two could bootstrap a cluster.
        0 => a.1.oldest_feature_version.max(b.1.oldest_feature_version),
        // Feature versions only rise: the node with the lower one has yet to apply the raise.
        feature_version => feature_version,
    };
    for ((node, build), (other, _)) in [(a, b), (b, a)] {
        if build.newest_feature_version < feature_version {
            return Some(format!("upgrade {node:?}"));
        }
        if build.oldest_feature_version > feature_version {
            return Some(format!(
                "upgrade {other:?}, first to a release that also supports feature version \
                 {feature_version}, which {node:?} no longer supports"
            ));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(
        feature_version: u32,
        oldest_feature_version: u32,
        newest_feature_version: u32,
    ) -> Build {
        Build { feature_version, oldest_feature_version, newest_feature_version }
    }

    #[test]
    fn builds_are_compatible_if_both_support_the_cluster_feature_version() {
        for (a, b, expected) in [
            (build(4, 4, 4), build(4, 4, 5), None),
            // B has applied the raise; A has not yet.
            (build(4, 4, 5), build(5, 5, 6), None),
            (build(4, 4, 4), build(5, 4, 5), Some("upgrade \"a\"")),
            (build(4, 4, 5), build(4, 5, 6), Some("upgrade \"a\", first")),
            // Neither is in a cluster yet.
            (build(0, 4, 6), build(0, 6, 7), None),
            (build(0, 4, 5), build(0, 6, 7), Some("upgrade \"a\"")),
            // B is joining.
            (build(6, 5, 6), build(0, 6, 7), None),
            (build(5, 5, 6), build(0, 6, 7), Some("upgrade \"a\", first")),
            (build(4, 4, 4), Build::default(), Some("upgrade \"b\"")),
        ] {
            let ab = advice(("a", &a), ("b", &b));
            match expected {
                None => assert_eq!(ab, None, "{a:?} {b:?}"),
                Some(text) => assert!(ab.is_some_and(|ab| ab.starts_with(text)), "{a:?} {b:?}"),
            }
            let ba = advice(("b", &b), ("a", &a));
            assert_eq!(ba.is_none(), expected.is_none(), "both sides must say the same");
        }
    }

    #[test]
    fn an_accepted_peer_must_keep_supporting_the_feature_version() {
        let joiner = build(0, 4, 5);
        assert!([0, 4, 5].into_iter().all(|feature_version| joiner.supports(feature_version)));
        assert!(!joiner.supports(6));
        assert!(!build(0, 5, 6).supports(4), "version 4 is no longer supported");
        assert!(build(5, 5, 6).supports(4), "this node has yet to apply the raise");
    }
}
