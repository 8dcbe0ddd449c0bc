//! [`Levels`]: what the entries of the log mean, where one build may mean something else than the one before.
//!
//! The level in force is content: every replica changes its mind at the same entry, whatever build it runs.
//! Nodes take part whose build knows that level, so that members can be upgraded one after the other. A new
//! meaning takes a new [`APPLY_LEVEL`]. Whatever depends on it asks the level in force, never the build;
//! and what older builds cannot even decode is an entry with a tag of its own, which nobody proposes below
//! its level.

use quorumlite_base::error::{Error, Result};

/// The newest level that this build can apply.
const APPLY_LEVEL: u32 = 5;
/// The oldest level that this build can apply. Whoever raises it leaves members behind that have not been
/// upgraded to a version in between.
const OLDEST_LEVEL: u32 = 5;
/// The level until one is written into the log: that of all versions before levels could be raised.
pub const FIRST_LEVEL: u32 = 5;

/// The levels that a build can apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Levels {
    /// The first of them.
    pub oldest: u32,
    /// The last of them.
    pub newest: u32,
}

impl Default for Levels {
    fn default() -> Levels {
        Levels { oldest: OLDEST_LEVEL, newest: APPLY_LEVEL }
    }
}

impl Levels {
    /// Whether this build can apply whatever was written before a level above the first one was in force.
    pub fn has_first(&self) -> bool {
        self.oldest <= FIRST_LEVEL
    }

    /// Makes sure that this build can apply entries of `level`.
    ///
    /// # Errors
    /// `Config` (`FORMAT_TOO_NEW`, `FORMAT_TOO_OLD`) where it cannot: it would compute something else than the
    /// others.
    pub fn check(&self, level: u32) -> Result<()> {
        let Levels { oldest, newest } = self;
        if level > *newest {
            return Err(Error::config(
                "FORMAT_TOO_NEW",
                format!(
                    "the cluster has been raised to apply level {level}, this version of quorumlite knows \
                     {oldest} to {newest}: upgrade this node to the version of the others"
                ),
            ));
        }
        if level < *oldest {
            return Err(Error::config(
                "FORMAT_TOO_OLD",
                format!(
                    "the data is at apply level {level}, this version of quorumlite knows {oldest} to \
                     {newest}: open this node with an older version that knows {oldest} too, until all \
                     members run that and status() says that the cluster's level has risen"
                ),
            ));
        }
        Ok(())
    }
}

/// The time that a command sees. Of a level that only tests pretend it is in whole seconds: they show by it that
/// the level in force decides, not the build.
pub(crate) fn time_at(level: u32, timestamp_us: i64) -> i64 {
    match level {
        ..=APPLY_LEVEL => timestamp_us,
        _ => timestamp_us - timestamp_us.rem_euclid(1_000_000),
    }
}
