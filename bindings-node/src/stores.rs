//! The options `backups` and `restore`, described in `ts/stores.ts`; `ts/arguments.ts` has checked their types.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use napi_derive::napi;
use quorumlite::{Backups, Restore};

use crate::config::seconds;

/// Durations are in seconds.
#[napi(object, object_to_js = false)]
pub struct BackupsOptions {
    pub url: String,
    pub options: Option<HashMap<String, String>>,
    pub key: Option<String>,
    pub interval: Option<f64>,
    pub continuous: Option<f64>,
    pub keep: Option<u32>,
    pub only_if_changed: Option<bool>,
    pub timestamped: Option<bool>,
    pub compress: Option<bool>,
}

/// The time is in milliseconds since 1970.
#[napi(object, object_to_js = false)]
pub struct RestoreOptions {
    pub url: String,
    pub options: Option<HashMap<String, String>>,
    pub key: Option<String>,
    pub to_index: Option<f64>,
    pub to_time: Option<f64>,
    pub cluster: Option<String>,
    pub or_empty: Option<bool>,
}

impl TryFrom<BackupsOptions> for Backups {
    type Error = quorumlite::Error;

    fn try_from(o: BackupsOptions) -> quorumlite::Result<Backups> {
        let usual = Backups::new(o.url);
        Ok(Backups {
            options: o.options.into_iter().flatten().collect(),
            key: o.key,
            interval: seconds("interval", o.interval)?.unwrap_or(usual.interval),
            continuous: seconds("continuous", o.continuous)?.unwrap_or(usual.continuous),
            keep: o.keep.unwrap_or(usual.keep),
            only_if_changed: o.only_if_changed.unwrap_or(usual.only_if_changed),
            timestamped: o.timestamped.unwrap_or(usual.timestamped),
            compress: o.compress.unwrap_or(usual.compress),
            url: usual.url,
        })
    }
}

impl From<RestoreOptions> for Restore {
    fn from(o: RestoreOptions) -> Restore {
        // A `Date` stands for its whole millisecond: what was written before it was taken may be in that.
        let time =
            |ms: f64| UNIX_EPOCH + Duration::from_millis(ms as u64) + Duration::from_micros(999);
        Restore {
            url: o.url,
            options: o.options.into_iter().flatten().collect(),
            key: o.key,
            to_index: o.to_index.map(|index| index as u64),
            to_time: o.to_time.map(time),
            cluster: o.cluster,
            or_empty: o.or_empty.unwrap_or_default(),
        }
    }
}
