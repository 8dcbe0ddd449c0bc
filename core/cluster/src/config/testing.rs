//! Hidden options of [`Config`] that only tests set.

use std::ops::RangeInclusive;
use std::time::Duration;

use quorumlite_sqlite::FeatureVersions;

use super::Config;

impl Config {
    /// For tests: makes the handle a client even if its own process owns the node.
    #[doc(hidden)]
    pub fn through_socket(mut self, through_socket: bool) -> Self {
        self.through_socket = through_socket;
        self
    }

    /// For tests: the maximum number of log entries applied in one transaction.
    #[doc(hidden)]
    pub fn transaction_entries(mut self, entries: usize) -> Self {
        self.transaction_entries = Some(entries.max(1));
        self
    }

    /// For tests: the processor time after which this node, as leader, voids a command.
    #[doc(hidden)]
    pub fn runaway_after(mut self, time: Duration) -> Self {
        self.runaway_after = Some(time);
        self
    }

    /// The feature versions that this node knows: for tests of builds that differ.
    #[doc(hidden)]
    pub fn pretended_feature_versions(mut self, feature_versions: RangeInclusive<u32>) -> Self {
        self.pretended_feature_versions = Some(feature_versions.into_inner());
        self
    }

    pub(crate) fn feature_versions(&self) -> FeatureVersions {
        let pretended = self
            .pretended_feature_versions
            .map(|(oldest, newest)| FeatureVersions { oldest, newest });
        pretended.unwrap_or_default()
    }

    /// The fingerprint that this node claims: for tests of builds that differ.
    #[doc(hidden)]
    pub fn pretended_fingerprint(mut self, fingerprint: impl Into<String>) -> Self {
        self.pretended_fingerprint = Some(fingerprint.into());
        self
    }

    /// For tests: an engine ID from 1 to 255. Commands that mention `engine_dependent` see a time
    /// that is so many years ahead.
    #[doc(hidden)]
    pub fn pretended_engine(mut self, id: u64) -> Self {
        self.pretended_engine = Some(id);
        self
    }

    /// How far this node's clock is ahead of the system's, in microseconds: for tests.
    #[doc(hidden)]
    pub fn pretended_clock_us(mut self, ahead: i64) -> Self {
        self.pretended_clock_us = Some(ahead);
        self
    }
}
