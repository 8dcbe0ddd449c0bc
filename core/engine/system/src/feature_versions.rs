//! [`FeatureVersions`]: versions the meaning of log entries, for rolling upgrades.
//!
//! The active feature version is replicated, so every replica switches at the same entry. A node
//! can take part if its build supports that version. A change of meaning needs a new
//! [`NEWEST_FEATURE_VERSION`], and code must check the active version, never the build. An entry
//! that older builds cannot decode gets a new tag, and is never proposed while a member may lack it.

use quorumlite_base::error::{Error, ErrorCode, Result};

/// The newest feature version that this build can apply.
const NEWEST_FEATURE_VERSION: u32 = 3;
/// The oldest feature version that this build can apply. Raising it forces older members to upgrade
/// through an intermediate release.
const OLDEST_FEATURE_VERSION: u32 = 1;
/// The active feature version until the log sets one.
pub const FIRST_FEATURE_VERSION: u32 = 1;
/// The feature version that every build supports whose handshake the transport accepts. A leader
/// raises its cluster to this one without asking the members, and no feature of it has a check.
pub const COMMON_FEATURE_VERSION: u32 = 2;
/// From this feature version on, every member stores whether a feed is lossy.
pub const LOSSY_FEEDS_FEATURE_VERSION: u32 = 3;
/// From this feature version on, every member stores the writer in the records of feeds.
pub(crate) const FEED_WRITER_FEATURE_VERSION: u32 = 3;
/// From this feature version on, every leader compares the rows of a write from an outbox, and runs
/// no later write of its request if it is rejected.
pub const CONFLICTS_FEATURE_VERSION: u32 = 3;
/// From this feature version on, the name of a revoked token keeps its device and its outboxes.
pub(crate) const REISSUE_FEATURE_VERSION: u32 = 3;
/// From this feature version on, a token can be updated, and can have databases that it only reads.
pub const TOKEN_RIGHTS_FEATURE_VERSION: u32 = 3;
/// From this feature version on, the log records when devices were last seen.
pub const SIGHTINGS_FEATURE_VERSION: u32 = 3;

/// The feature versions that a build can apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeatureVersions {
    /// The lowest supported version.
    pub oldest: u32,
    /// The highest supported version.
    pub newest: u32,
}

impl Default for FeatureVersions {
    fn default() -> FeatureVersions {
        FeatureVersions { oldest: OLDEST_FEATURE_VERSION, newest: NEWEST_FEATURE_VERSION }
    }
}

impl FeatureVersions {
    /// Whether this build can apply entries written before the feature version was first raised.
    pub fn has_first(&self) -> bool {
        self.oldest <= FIRST_FEATURE_VERSION
    }

    /// Checks that this build can apply entries of `feature_version`.
    ///
    /// # Errors
    /// `Config` (`FORMAT_TOO_NEW`, `FORMAT_TOO_OLD`) if it cannot.
    pub fn check(&self, feature_version: u32) -> Result<()> {
        let FeatureVersions { oldest, newest } = self;
        if feature_version > *newest {
            return Err(Error::new(
                ErrorCode::FormatTooNew,
                format!(
                    "the cluster has been raised to feature version {feature_version}, but this \
                     version of quorumlite supports {oldest} to {newest}: upgrade this node to \
                     match the other members"
                ),
            ));
        }
        if feature_version < *oldest {
            return Err(Error::new(
                ErrorCode::FormatTooOld,
                format!(
                    "the data is at feature version {feature_version}, but this version of \
                     quorumlite supports {oldest} to {newest}: first run all members on an older \
                     version that also supports {oldest}, until status() shows the raised feature \
                     version"
                ),
            ));
        }
        Ok(())
    }
}
