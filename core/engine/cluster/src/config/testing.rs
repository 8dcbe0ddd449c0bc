//! Hidden options of [`Config`] that only tests set.

use std::ops::RangeInclusive;

use quorumlite_system::FeatureVersions;

use super::Config;

impl Config {
    /// For tests: makes the handle a client even if its own process owns the node.
    #[doc(hidden)]
    pub fn through_socket(mut self, through_socket: bool) -> Self {
        self.through_socket = through_socket;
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

    /// For tests: makes the node behave as it does on Android and iOS.
    #[doc(hidden)]
    pub fn pretended_phone(mut self) -> Self {
        self.is_on_phone = true;
        self
    }

    /// How far this node's clock is ahead of the system's, in microseconds: for tests.
    #[doc(hidden)]
    pub fn pretended_clock_us(mut self, ahead: i64) -> Self {
        self.pretended_clock_us = Some(ahead);
        self
    }
}
