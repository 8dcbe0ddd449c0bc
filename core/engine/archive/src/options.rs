//! [`Backups`] and [`Restore`]: the options of automatic backups and of restoring them.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host;

use crate::keys::Keys;

/// The bounds of both intervals.
const SHORTEST: Duration = Duration::from_millis(10);
const LONGEST: Duration = Duration::from_secs(86_400);

/// Where and how a cluster backs itself up: see `Config::backups` and `docs/guides/backups.md`.
#[derive(Clone, PartialEq, Eq)]
pub struct Backups {
    /// `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix`, or the path of a
    /// folder.
    pub url: String,
    /// Store options, such as `endpoint`, `region`, `access_key_id` and `secret_access_key`. They
    /// override the environment (`AWS_*`, `GOOGLE_*`, `AZURE_*`).
    pub options: BTreeMap<String, String>,
    /// The encryption key: a random string of at least 16 bytes. A restore needs the same key. A
    /// new key takes effect with `Node::rotate_backup_key`.
    pub key: Option<String>,
    /// The time between full backups: one hour by default, at most one day.
    pub interval: Duration,
    /// The time between uploads of the log: one second by default. Zero disables them.
    pub continuous: Duration,
    /// The number of full backups to keep, each with its log; 24 by default.
    pub keep: u32,
    /// Skip a full backup if nothing was written since the last one. True by default.
    pub only_if_changed: bool,
    /// Give each full backup its own name. True by default. If false, each overwrites the previous
    /// one and the log is not uploaded.
    pub timestamped: bool,
    /// Compress with LZ4. True by default.
    pub compress: bool,
    /// The previous values of `key`. With them, backups continue until a new key takes effect.
    pub old_keys: Vec<String>,
    /// Open although the backups have neither `key` nor one of `old_keys`, in order to replace a
    /// lost key or to begin or stop encrypting. Nothing is backed up until the key is rotated.
    pub allow_new_key: bool,
}

impl Backups {
    /// Backups to `url` with the default options.
    pub fn new(url: impl Into<String>) -> Backups {
        Backups {
            url: url.into(),
            options: BTreeMap::new(),
            key: None,
            interval: Duration::from_secs(3600),
            continuous: Duration::from_secs(1),
            keep: 24,
            only_if_changed: true,
            timestamped: true,
            compress: true,
            old_keys: Vec::new(),
            allow_new_key: false,
        }
    }

    #[doc(hidden)]
    pub fn keys(&self) -> Result<Keys> {
        Keys::new(self.key.as_deref(), &self.old_keys)
    }

    /// Whether the log is uploaded.
    pub fn is_continuous(&self) -> bool {
        self.timestamped && !self.continuous.is_zero()
    }

    pub fn anchored(self) -> Backups {
        Backups { url: anchored(self.url), ..self }
    }

    /// Validates the options for the node in `dir`.
    #[doc(hidden)]
    pub fn validate(&self, dir: &Path) -> Result<()> {
        check_url(&self.url)?;
        self.keys()?;
        // On Windows the drive letter follows the third slash.
        let scheme = if cfg!(windows) { "file:///" } else { "file://" };
        let folder = Path::new(self.url.strip_prefix(scheme).unwrap_or(&self.url));
        let has_parent_dir = folder.components().any(|part| part.as_os_str() == "..");
        if folder.is_absolute() && !has_parent_dir && folder.starts_with(host::absolute(dir.into()))
        {
            return Err(Error::invalid(
                "backups in the data directory would be lost with it: choose a folder elsewhere",
            ));
        }
        let continuous = Some(self.continuous).filter(|time| !time.is_zero());
        if !continuous.iter().chain([&self.interval]).all(|t| (SHORTEST..=LONGEST).contains(t)) {
            return Err(Error::invalid(
                "the backup options interval and continuous must be 0.01 seconds to one day; \
                 continuous=0 disables log uploads",
            ));
        }
        if self.keep == 0 {
            return Err(Error::invalid(
                "keep, the number of backups to retain, must be at least 1",
            ));
        }
        Ok(())
    }
}

/// The backup from which an empty directory is initialized. See
/// `Config::restore` and `docs/guides/backups.md`.
#[derive(Clone, PartialEq, Eq)]
pub struct Restore {
    /// The same as [`Backups::url`], or the path of a single full backup, of a SQLite file, or of
    /// another file that `backup` has written.
    pub url: String,
    /// The store options, as for [`Backups::options`].
    pub options: BTreeMap<String, String>,
    /// The key with which the backups were encrypted, if any.
    pub key: Option<String>,
    /// Restore up to this log index instead of the latest state.
    pub to_index: Option<u64>,
    /// For point-in-time recovery: restore the state as of this time, by the leaders' clocks.
    pub to_time: Option<SystemTime>,
    /// The ID of the history to restore, if the store holds several. The error lists them.
    pub cluster: Option<String>,
    /// Start with an empty database if the store is reachable and has no backup. By default that is
    /// an error.
    pub or_empty: bool,
    /// Further keys to try, for the backups that were made before `key` took effect.
    pub old_keys: Vec<String>,
}

impl Restore {
    /// Restores the latest state at `url`.
    pub fn new(url: impl Into<String>) -> Restore {
        Restore {
            url: url.into(),
            options: BTreeMap::new(),
            key: None,
            to_index: None,
            to_time: None,
            cluster: None,
            or_empty: false,
            old_keys: Vec::new(),
        }
    }

    #[doc(hidden)]
    pub fn keys(&self) -> Result<Keys> {
        Keys::new(self.key.as_deref(), &self.old_keys)
    }

    pub fn anchored(self) -> Restore {
        Restore { url: anchored(self.url), ..self }
    }

    #[doc(hidden)]
    pub fn validate(&self) -> Result<()> {
        check_url(&self.url)?;
        self.keys()?;
        if self.to_index.is_some() && self.to_time.is_some() {
            return Err(not_restored("to_index and to_time cannot be combined: set only one"));
        }
        Ok(())
    }
}

pub(crate) fn is_path(url: &str) -> bool {
    !url.contains("://")
}

/// Resolves a relative path against the current working directory.
fn anchored(url: String) -> String {
    if is_path(&url) && !is_mistyped(&url) {
        host::absolute((&url).into()).into_os_string().into_string().unwrap_or(url)
    } else {
        url
    }
}

/// Whether a local path looks like a mistyped URL or starts with `~`.
fn is_mistyped(url: &str) -> bool {
    let is_scheme = |(before, _): (&str, _)| {
        before.len() > 1 && before.bytes().all(|b| b.is_ascii_alphanumeric())
    };
    is_path(url) && (url.starts_with('~') || url.split_once(':').is_some_and(is_scheme))
}

/// Whether the URL has a password, a query or a fragment, any of which may hold credentials.
fn may_have_secret(url: &str) -> bool {
    let Some((_, rest)) = url.split_once("://") else { return false };
    rest.contains(['?', '#']) || rest.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'))
}

fn check_url(url: &str) -> Result<()> {
    if url.is_empty() || may_have_secret(url) || is_mistyped(url) {
        return Err(Error::invalid(
            "the backup url must look like \"s3://bucket/prefix\", or be a folder path without ~; \
             put credentials in options or the environment",
        ));
    }
    Ok(())
}

pub(crate) fn not_restored(reason: impl fmt::Display) -> Error {
    Error::new(ErrorCode::ConfigRestore, format!("cannot restore: {reason}"))
}

fn redacted(url: &str) -> &str {
    if may_have_secret(url) { ".." } else { url }
}

impl fmt::Debug for Backups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Neither the key nor the values of the options must ever reach a log.
        f.debug_struct("Backups")
            .field("url", &redacted(&self.url))
            .field("options", &self.options.keys())
            .field("interval", &self.interval)
            .field("continuous", &self.continuous)
            .field("keep", &self.keep)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restore")
            .field("url", &redacted(&self.url))
            .field("options", &self.options.keys())
            .field("to_index", &self.to_index)
            .field("to_time", &self.to_time)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}
