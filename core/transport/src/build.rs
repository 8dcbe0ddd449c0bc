//! [`Build`]: the properties of a binary that affect command results, and the compatibility check.

use std::fmt;

use quorumlite_base::error::{Error, ErrorKind, Result};

use crate::{Local, Peer};

/// The properties of a node's binary that affect the result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Build {
    /// The cluster's current level as known to this node, or 0 if there is none yet.
    pub level: u32,
    /// The oldest level that the build can apply...
    pub oldest_level: u32,
    /// ...and the newest.
    pub newest_level: u32,
    /// Covers SQLite's version and options, our functions and limits, and the platform.
    pub fingerprint: String,
}

impl Build {
    /// For versions that report a single level.
    pub(super) fn of_one_level(level: u32, fingerprint: String) -> Build {
        Build { level, oldest_level: level, newest_level: level, fingerprint }
    }

    /// Whether this previously accepted build is compatible with a node that is now at `level`.
    pub(super) fn knows(&self, level: u32) -> bool {
        // Levels only rise: one of the two may not have applied yet what raised the other.
        let level = level.max(self.level);
        level == 0 || (self.oldest_level..=self.newest_level).contains(&level)
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Build { oldest_level: oldest, newest_level: newest, fingerprint, .. } = self;
        match fingerprint.as_str() {
            "" => f.write_str("an older version that does not report its build"),
            _ if oldest == newest => write!(f, "apply level {newest}, build {fingerprint}"),
            _ => write!(f, "apply levels {oldest} to {newest}, build {fingerprint}"),
        }
    }
}

/// The check that both sides make: builds that may compute different rows must not replicate.
pub(super) fn check_compatible(local: &dyn Local, peer: &Peer) -> Result<()> {
    let ours = local.build();
    let (me, node) = (local.node_id(), &peer.node_id);
    let Some(advice) = advice((&me, &ours), (node, &peer.build)) else { return Ok(()) };
    let refusal = Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_VERSION",
        format!(
            "nodes {me:?} ({ours}) and {node:?} ({}) could compute different rows from the same \
             statement and do not replicate to each other: {advice}. Reads at \"none\" and \
             \"session\" go on",
            peer.build
        ),
    );
    local.other_build(&refusal);
    Err(refusal)
}

/// Repeats [`check_compatible`] for an accepted peer, since the cluster's level may have risen.
pub fn still_same_meaning(local: &dyn Local, peer: &Peer) -> Result<()> {
    match peer.build.knows(local.level()) {
        true => Ok(()),
        false => check_compatible(local, peer),
    }
}

/// Advice for two incompatible nodes, or `None` if they are compatible.
fn advice(a: (&str, &Build), b: (&str, &Build)) -> Option<String> {
    let level = match a.1.level.max(b.1.level) {
        // The lowest level at which the two could bootstrap a cluster.
        0 => a.1.oldest_level.max(b.1.oldest_level),
        // Levels only rise: the other node has not applied yet what raised this one.
        level => level,
    };
    for ((node, build), (other, _)) in [(a, b), (b, a)] {
        if build.newest_level < level {
            return Some(format!("upgrade {node:?}"));
        }
        if build.oldest_level > level {
            return Some(format!(
                "upgrade {other:?}, and first to a version that knows apply level {level} too, which {node:?} \
                 does not know any more"
            ));
        }
    }
    (a.1.fingerprint != b.1.fingerprint).then(|| {
        "install the same version of quorumlite, for the same kind of platform, on both; compile a Rust \
         program with CFLAGS=-ffp-contract=off, and let it open its node before it uses SQLite otherwise"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(level: u32, oldest_level: u32, newest_level: u32) -> Build {
        Build { level, oldest_level, newest_level, fingerprint: "same".into() }
    }

    #[test]
    fn builds_are_compatible_if_both_support_the_cluster_level() {
        for (a, b, expected) in [
            (build(4, 4, 4), build(4, 4, 5), None),
            // B has applied what raises the cluster, A has not yet.
            (build(4, 4, 5), build(5, 5, 6), None),
            (build(4, 4, 4), build(5, 4, 5), Some("upgrade \"a\"")),
            (build(4, 4, 5), build(4, 5, 6), Some("upgrade \"a\", and first")),
            // Neither is in a cluster yet.
            (build(0, 4, 6), build(0, 6, 7), None),
            (build(0, 4, 5), build(0, 6, 7), Some("upgrade \"a\"")),
            // B is to join.
            (build(6, 5, 6), build(0, 6, 7), None),
            (build(5, 5, 6), build(0, 6, 7), Some("upgrade \"a\", and first")),
            (build(4, 4, 4), Build::default(), Some("upgrade \"b\"")),
            (build(4, 4, 4), Build::of_one_level(4, "other".into()), Some("install the same")),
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
    fn an_accepted_peer_must_keep_supporting_the_level() {
        let joiner = build(0, 4, 5);
        assert!([0, 4, 5].into_iter().all(|level| joiner.knows(level)));
        assert!(!joiner.knows(6));
        assert!(!build(0, 5, 6).knows(4), "it has forgotten that one");
        assert!(build(5, 5, 6).knows(4), "this node has not applied yet what raised the other");
    }
}
