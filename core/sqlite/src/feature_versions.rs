//! [`FeatureVersions`]: versions the meaning of log entries, for rolling upgrades.
//!
//! The active feature version is replicated, so every replica switches at the same entry. A node
//! can take part if its build supports that version. A change of meaning needs a new
//! [`NEWEST_FEATURE_VERSION`], and code must check the active version, never the build. An entry
//! that older builds cannot decode gets a new tag, and is never proposed below its feature version.

use quorumlite_base::error::{Error, Result};

/// The newest feature version that this build can apply.
const NEWEST_FEATURE_VERSION: u32 = 14;
/// The oldest feature version that this build can apply. Raising it forces older members to upgrade
/// through an intermediate release.
const OLDEST_FEATURE_VERSION: u32 = 5;
/// The active feature version until the log sets one.
pub const FIRST_FEATURE_VERSION: u32 = 5;
/// Adds the write lock: the data version, and the commands of lock holders.
pub const WRITE_LOCK_FEATURE_VERSION: u32 = 6;
/// Adds change feeds.
pub const FEEDS_FEATURE_VERSION: u32 = 7;
/// Adds result digests, the active engine, VACUUM and its settings, and conditional loads.
pub const MAINTENANCE_FEATURE_VERSION: u32 = 8;
/// Adds connection settings, calls recorded in order, the percentile functions, FTS4 and vector search.
pub const COMPATIBILITY_FEATURE_VERSION: u32 = 9;
/// Adds device tokens and outboxes.
pub const DEVICES_FEATURE_VERSION: u32 = 10;
/// Leases expire by elapsed time, and outbox writes that are voided for lack of space stay pending.
pub(crate) const RESILIENCE_FEATURE_VERSION: u32 = 11;
/// Adds the fences of writes and loads.
pub const FENCING_FEATURE_VERSION: u32 = 12;
/// Adds read leases, for which every possible leader must wait.
pub const READ_LEASES_FEATURE_VERSION: u32 = 13;
/// Adds databases that are replicated as pages.
pub const PAGES_FEATURE_VERSION: u32 = 14;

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
            return Err(Error::config(
                "FORMAT_TOO_NEW",
                format!(
                    "the cluster has been raised to feature version {feature_version}, but this version of \
                     quorumlite supports {oldest} to {newest}: upgrade this node to match the other members"
                ),
            ));
        }
        if feature_version < *oldest {
            return Err(Error::config(
                "FORMAT_TOO_OLD",
                format!(
                    "the data is at feature version {feature_version}, but this version of quorumlite \
                     supports {oldest} to {newest}: first run all members on an older version that \
                     also supports {oldest}, until status() shows the raised feature version"
                ),
            ));
        }
        Ok(())
    }
}

/// The time that a command sees. Test-only feature versions truncate it to seconds, so that tests
/// can show that the active version decides, not the build.
pub(crate) fn time_at(feature_version: u32, timestamp_us: i64) -> i64 {
    match feature_version {
        ..=NEWEST_FEATURE_VERSION => timestamp_us,
        _ => timestamp_us - timestamp_us.rem_euclid(1_000_000),
    }
}
