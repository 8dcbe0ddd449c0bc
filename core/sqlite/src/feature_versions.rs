//! [`FeatureVersions`]: what the entries of the log mean, where one build may mean something else than the one before.
//!
//! The feature version in force is content: every replica changes its mind at the same entry, whatever build it runs.
//! Nodes take part whose build knows that feature version, so that members can be upgraded one after the other. A new
//! meaning takes a new [`NEWEST_FEATURE_VERSION`]. Whatever depends on it asks the feature version in force, never the build;
//! and what older builds cannot even decode is an entry with a tag of its own, which nobody proposes below
//! its feature version.

use quorumlite_base::error::{Error, Result};

/// The newest feature version that this build can apply.
const NEWEST_FEATURE_VERSION: u32 = 5;
/// The oldest feature version that this build can apply. Whoever raises it leaves members behind that have not been
/// upgraded to a version in between.
const OLDEST_FEATURE_VERSION: u32 = 5;
/// The feature version until one is written into the log: that of all versions before feature versions could be raised.
pub const FIRST_FEATURE_VERSION: u32 = 5;

/// The feature versions that a build can apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeatureVersions {
    /// The first of them.
    pub oldest: u32,
    /// The last of them.
    pub newest: u32,
}

impl Default for FeatureVersions {
    fn default() -> FeatureVersions {
        FeatureVersions { oldest: OLDEST_FEATURE_VERSION, newest: NEWEST_FEATURE_VERSION }
    }
}

impl FeatureVersions {
    /// Whether this build can apply whatever was written before a feature version above the first one was in force.
    pub fn has_first(&self) -> bool {
        self.oldest <= FIRST_FEATURE_VERSION
    }

    /// Makes sure that this build can apply entries of `feature_version`.
    ///
    /// # Errors
    /// `Config` (`FORMAT_TOO_NEW`, `FORMAT_TOO_OLD`) where it cannot: it would compute something else than the
    /// others.
    pub fn check(&self, feature_version: u32) -> Result<()> {
        let FeatureVersions { oldest, newest } = self;
        if feature_version > *newest {
            return Err(Error::config(
                "FORMAT_TOO_NEW",
                format!(
                    "the cluster has been raised to feature version {feature_version}, this version of quorumlite knows \
                     {oldest} to {newest}: upgrade this node to the version of the others"
                ),
            ));
        }
        if feature_version < *oldest {
            return Err(Error::config(
                "FORMAT_TOO_OLD",
                format!(
                    "the data is at feature version {feature_version}, this version of quorumlite knows {oldest} to \
                     {newest}: open this node with an older version that knows {oldest} too, until all \
                     members run that and status() says that the cluster's feature version has risen"
                ),
            ));
        }
        Ok(())
    }
}

/// The time that a command sees. Of a feature version that only tests pretend it is in whole seconds: they show by it that
/// the feature version in force decides, not the build.
pub(crate) fn time_at(feature_version: u32, timestamp_us: i64) -> i64 {
    match feature_version {
        ..=NEWEST_FEATURE_VERSION => timestamp_us,
        _ => timestamp_us - timestamp_us.rem_euclid(1_000_000),
    }
}
