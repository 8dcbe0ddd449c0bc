//! The options for automatic backups, and `quorumlite restore`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::Args;
use jiff::Timestamp;
use quorumlite::{Backups, Config, Error, Node, Restore, Result, StoredBackup};
use serde_json::json;

use crate::failure::Failure;
use crate::node_options::{NodeOptions, seconds};
use crate::run::{threads, with_node};

/// The environment variable used if `--backup-key-file` is absent.
const KEY: &str = "QUORUMLITE_BACKUP_KEY";

/// The options of [`Backups`] and [`Restore`] that every node may have.
#[derive(Debug, Args)]
#[command(next_help_heading = "Automatic backups")]
pub struct StoreOptions {
    /// Back up to `s3://bucket/prefix`, `gs://…`, `az://…` or a folder, while this node leads.
    #[arg(long, value_name = "URL", hide_short_help = true)]
    backups: Option<String>,
    /// The time between full backups [default: 3600].
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "backups", hide_short_help = true)]
    backup_interval: Option<Duration>,
    /// The time between log uploads; 0 disables them [default: 1].
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "backups", hide_short_help = true)]
    backup_continuous: Option<Duration>,
    /// The number of full backups to keep [default: 24].
    #[arg(long, value_name = "COUNT", requires = "backups", hide_short_help = true)]
    backup_keep: Option<u32>,
    /// Make a full backup even if nothing was written.
    #[arg(long, requires = "backups", hide_short_help = true)]
    backup_always: bool,
    /// Overwrite one full backup each time, and upload no log.
    #[arg(long, requires = "backups", hide_short_help = true)]
    backup_one_name: bool,
    /// Do not compress.
    #[arg(long, requires = "backups", hide_short_help = true)]
    backup_uncompressed: bool,
    /// A file with the key that backups are encrypted with. Otherwise it is taken from the
    /// environment: QUORUMLITE_BACKUP_KEY.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    backup_key_file: Option<PathBuf>,
    /// A store option, such as `endpoint=http://127.0.0.1:9000`. Put credentials in the
    /// environment, because other users can see command lines.
    #[arg(long, value_name = "NAME=VALUE", hide_short_help = true)]
    store_option: Vec<String>,
    /// Initialize an empty directory from the latest backup at this URL.
    #[arg(long, value_name = "URL", hide_short_help = true)]
    restore: Option<String>,
    /// Start with an empty database if there is no backup.
    #[arg(long, requires = "restore", hide_short_help = true)]
    or_empty: bool,
    /// Set by `quorumlite restore`.
    #[arg(skip)]
    requested: Option<Restore>,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The backup store, a single backup file, or an SQLite file.
    url: String,
    /// The data directory to create. If omitted, the backups are listed.
    dir: Option<PathBuf>,
    /// Restore to this time, such as 2027-03-01T12:00:00Z or '2027-03-01 13:00+01:00'.
    #[arg(long, value_name = "TIME", requires = "dir", conflicts_with = "to_index")]
    to_time: Option<Timestamp>,
    /// Restore to this log index.
    #[arg(long, value_name = "INDEX", requires = "dir")]
    to_index: Option<u64>,
    /// The cluster ID, if the store has backups of several clusters.
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    #[command(flatten)]
    node: NodeOptions,
}

impl StoreOptions {
    /// Whether a backup or restore is requested.
    pub fn are_given(&self) -> bool {
        self.backups.is_some() || self.restore.is_some() || self.requested.is_some()
    }

    /// Adds these options to `config`.
    ///
    /// # Errors
    /// `Config` if the key file is unreadable.
    pub fn add_to(&self, mut config: Config) -> Result<Config> {
        if let Some(url) = &self.backups {
            let defaults = Backups::new(url);
            config = config.backups(Backups {
                options: self.options()?,
                key: self.key()?,
                interval: self.backup_interval.unwrap_or(defaults.interval),
                continuous: self.backup_continuous.unwrap_or(defaults.continuous),
                keep: self.backup_keep.unwrap_or(defaults.keep),
                only_if_changed: !self.backup_always,
                timestamped: !self.backup_one_name,
                compress: !self.backup_uncompressed,
                url: defaults.url,
            });
        }
        let latest = self.restore.as_deref().map(|url| self.latest(url)).transpose()?;
        Ok(self.requested.clone().or(latest).into_iter().fold(config, Config::restore))
    }

    fn latest(&self, url: &str) -> Result<Restore> {
        let options = self.options()?;
        Ok(Restore { options, key: self.key()?, or_empty: self.or_empty, ..Restore::new(url) })
    }

    /// Not left to clap, whose errors repeat the argument: it may be a secret.
    fn options(&self) -> Result<BTreeMap<String, String>> {
        let wrong = || Error::config("CONFIG_STORE", "each --store-option is NAME=VALUE");
        let pairs = self.store_option.iter().map(|text| text.split_once('=').ok_or_else(wrong));
        pairs.map(|pair| pair.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect()
    }

    fn key(&self) -> Result<Option<String>> {
        let Some(file) = &self.backup_key_file else {
            // A key that is not valid Unicode must not be treated as absent.
            return match std::env::var_os(KEY).map(|key| key.into_string()).transpose() {
                Ok(key) => Ok(key),
                Err(_) => Err(Error::config("CONFIG_STORE", format!("{KEY} is not UTF-8"))),
            };
        };
        let key = std::fs::read_to_string(file).map_err(|e| {
            let message = format!("--backup-key-file {} cannot be read: {e}", file.display());
            Error::config("CONFIG_STORE", message)
        })?;
        Ok(Some(key.trim_end_matches(['\r', '\n']).to_string()))
    }
}

/// Restores into a directory, or lists the backups.
pub fn restore(args: RestoreArgs, json: bool) -> Result<(), Failure> {
    let RestoreArgs { url, dir, to_time, to_index, cluster, mut node } = args;
    let to_time = to_time.map(SystemTime::try_from).transpose().map_err(|e| {
        quorumlite::Error::config("CONFIG_RESTORE", format!("--to-time is out of range: {e}"))
    })?;
    let restore = Restore { to_index, to_time, cluster, ..node.stores.latest(&url)? };
    let Some(dir) = dir else {
        let mut all = threads()?.block_on(restore.list())?;
        all.retain(|backup| restore.cluster.as_ref().is_none_or(|id| *id == backup.cluster_id));
        return list(&all, json);
    };
    // The library would silently skip the restore if the directory has a database.
    let is_interrupted =
        |identity: String| identity.lines().any(|line| line.starts_with("booting"));
    if std::fs::read_to_string(dir.join("node")).is_ok_and(|identity| !is_interrupted(identity)) {
        let dir = dir.display();
        return Err(Failure::usage(format!("{dir} has a database already: name a new directory")));
    }
    node.stores.requested = Some(restore);
    let opened = async |node: &Node| Ok((node.restored()?, node.status()?.cluster_id));
    let (restored, cluster_id) = with_node(&dir, &node, opened)?;
    let (mut out, dir) = (io::stdout(), dir.display());
    match restored {
        _ if json => {
            let from = restored.map(
                |r| json!({ "cluster_id": r.cluster_id, "index": r.index, "time": shown(r.time) }),
            );
            writeln!(out, "{}", json!({ "cluster_id": cluster_id, "restored": from }))?;
        }
        Some(r) => {
            let (index, time) = (r.index, shown(r.time));
            writeln!(out, "{dir} has the content at index {index}; its last write was at {time}")?;
        }
        None => writeln!(out, "{dir} has the content of {url}")?,
    }
    Ok(())
}

fn list(all: &[StoredBackup], json: bool) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    if json {
        let all = all.iter().map(|b| {
            json!({
                "cluster_id": b.cluster_id,
                "name": b.name,
                "bytes": b.bytes,
                "index": b.index,
                "time": shown(b.time),
                "last_index": b.last_index,
                "last_time": shown(b.last_time),
            })
        });
        return Ok(writeln!(out, "{}", serde_json::Value::from_iter(all))?);
    }
    if all.is_empty() {
        writeln!(out, "There is no backup.")?;
    }
    for of_one in all.chunk_by(|a, b| a.cluster_id == b.cluster_id) {
        writeln!(out, "cluster {}", of_one[0].cluster_id)?;
        for b in of_one {
            let (time, last) = (shown(b.time), shown(b.last_time));
            let (index, bytes, end) = (b.index, b.bytes, b.last_index);
            writeln!(
                out,
                "  {time}  index {index}, {bytes} bytes; restorable up to {last}, index {end}"
            )?;
        }
    }
    Ok(())
}

/// Formats a time as `--to-time` accepts it.
fn shown(time: SystemTime) -> String {
    format!("{:.6}", Timestamp::try_from(time).unwrap_or(Timestamp::MAX))
}
