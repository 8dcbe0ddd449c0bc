//! The options `backups` and `restore` of `open`.

use std::collections::HashMap;
use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use crate::config::seconds;

/// Where and how a cluster backs itself up. Durations are in seconds.
#[derive(Clone, uniffi::Record)]
pub struct Backups {
    /// Of a bucket with a prefix, or the path of a folder.
    pub url: String,
    /// Of the store.
    pub options: HashMap<String, String>,
    /// What everything is encrypted with.
    pub key: Option<String>,
    /// From one full backup to the next.
    pub interval: Option<f64>,
    /// How often the log is sent; 0 for never.
    pub continuous: Option<f64>,
    /// How many full backups stay.
    pub keep: Option<u32>,
    /// Whether a full backup is left out where nothing was written.
    pub only_if_changed: bool,
    /// Whether each has a name of its own.
    pub timestamped: bool,
    /// Whether it is compressed.
    pub compress: bool,
}

/// What an empty directory begins with.
#[derive(Clone, uniffi::Record)]
pub struct Restore {
    /// Of the backups, or the path of a file.
    pub url: String,
    /// Of the store.
    pub options: HashMap<String, String>,
    /// What everything was encrypted with.
    pub key: Option<String>,
    /// The content at this log index.
    pub to_index: Option<u64>,
    /// The content at this time, in seconds since 1970.
    pub to_time: Option<f64>,
    /// Whose backups, where several clusters have some there.
    pub cluster: Option<String>,
    /// Whether a store without backups will do.
    pub or_empty: bool,
}

impl fmt::Debug for Backups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backups(..)")
    }
}

impl fmt::Debug for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Restore(..)")
    }
}

impl TryFrom<Backups> for quorumlite::Backups {
    type Error = quorumlite::Error;

    fn try_from(b: Backups) -> quorumlite::Result<Self> {
        let usual = quorumlite::Backups::new(b.url);
        Ok(quorumlite::Backups {
            options: b.options.into_iter().collect(),
            key: b.key,
            interval: seconds("interval", b.interval)?.unwrap_or(usual.interval),
            continuous: seconds("continuous", b.continuous)?.unwrap_or(usual.continuous),
            keep: b.keep.unwrap_or(usual.keep),
            only_if_changed: b.only_if_changed,
            timestamped: b.timestamped,
            compress: b.compress,
            url: usual.url,
        })
    }
}

impl From<Restore> for quorumlite::Restore {
    fn from(r: Restore) -> Self {
        // `as` saturates.
        let time =
            |seconds: f64| UNIX_EPOCH + Duration::from_micros((seconds * 1e6).round() as u64);
        quorumlite::Restore {
            url: r.url,
            options: r.options.into_iter().collect(),
            key: r.key,
            to_index: r.to_index,
            to_time: r.to_time.map(time),
            cluster: r.cluster,
            or_empty: r.or_empty,
        }
    }
}
