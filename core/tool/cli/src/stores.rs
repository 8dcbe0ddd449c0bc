//! The options for automatic backups.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorumlite::{Backups, Config, Error, Restore, Result};

use crate::duration::seconds;

/// The environment variable used if `--backup-key-file` is absent.
const KEY: &str = "QUORUMLITE_BACKUP_KEY";
/// The one used if `--backup-old-key-file` is absent.
const OLD_KEYS: &str = "QUORUMLITE_BACKUP_OLD_KEYS";
/// `serve` and `run` take every option from the environment. Other commands take these two, so that a
/// cron job can share their settings.
const KEY_FILE: &str = "QUORUMLITE_BACKUP_KEY_FILE";
const OLD_KEY_FILE: &str = "QUORUMLITE_BACKUP_OLD_KEY_FILE";

/// The options of [`Backups`] and [`Restore`] that every node may have.
#[derive(Debug, Args)]
#[command(next_help_heading = "Automatic backups")]
pub struct StoreOptions {
    /// Back up to `s3://bucket/prefix`, `gs://…`, `az://…` or a folder, while this node leads.
    #[arg(long, value_name = "URL", hide_short_help = true)]
    pub backups: Option<String>,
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
    /// A file with a previous key, for a rotation or to restore an older backup; may be repeated.
    /// Otherwise they are taken from QUORUMLITE_BACKUP_OLD_KEYS, separated by commas.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    backup_old_key_file: Vec<PathBuf>,
    /// Start although the backups have another key or none, in order to run `rotate-backup-key`.
    #[arg(long, requires = "backups", hide_short_help = true)]
    pub backup_allow_new_key: bool,
    /// A store option, such as `endpoint=http://127.0.0.1:9000`. Put credentials in the
    /// environment, because other users can see command lines.
    #[arg(long, value_name = "NAME=VALUE", hide_short_help = true)]
    store_option: Vec<String>,
    /// Initialize an empty directory from the latest backup at this URL.
    #[arg(long, value_name = "URL", hide_short_help = true)]
    restore: Option<String>,
    /// The ID of the history to restore, if the store has several.
    #[arg(long, value_name = "ID", requires = "restore", hide_short_help = true)]
    restore_cluster: Option<String>,
    /// Start with an empty database if there is no backup.
    #[arg(long, requires = "restore", hide_short_help = true)]
    or_empty: bool,
    /// Set by `quorumlite restore`.
    #[arg(skip)]
    pub requested: Option<Restore>,
}

impl StoreOptions {
    /// Whether a backup or restore is requested.
    pub fn are_given(&self) -> bool {
        self.backups.is_some() || self.restores()
    }

    /// Whether an empty directory is to be restored from a backup.
    pub fn restores(&self) -> bool {
        self.restore.is_some() || self.requested.is_some()
    }

    /// Whether the command line names a key file.
    pub fn has_key_file(&self) -> bool {
        self.backup_key_file.is_some()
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
                old_keys: self.old_keys()?,
                interval: self.backup_interval.unwrap_or(defaults.interval),
                continuous: self.backup_continuous.unwrap_or(defaults.continuous),
                keep: self.backup_keep.unwrap_or(defaults.keep),
                only_if_changed: !self.backup_always,
                timestamped: !self.backup_one_name,
                compress: !self.backup_uncompressed,
                allow_new_key: self.backup_allow_new_key,
                url: defaults.url,
            });
        }
        let latest = self.restore.as_deref().map(|url| self.latest(url)).transpose()?;
        Ok(self.requested.clone().or(latest).into_iter().fold(config, Config::restore))
    }

    /// The options that restore the latest backup at `url`.
    pub fn latest(&self, url: &str) -> Result<Restore> {
        let options = self.options()?;
        Ok(Restore {
            options,
            key: self.key()?,
            old_keys: self.old_keys()?,
            or_empty: self.or_empty,
            cluster: self.restore_cluster.clone(),
            ..Restore::new(url)
        })
    }

    /// Not left to clap, whose errors repeat the argument: it may be a secret.
    fn options(&self) -> Result<BTreeMap<String, String>> {
        let wrong = || Error::invalid("each --store-option is NAME=VALUE");
        let pairs = self.store_option.iter().map(|text| text.split_once('=').ok_or_else(wrong));
        pairs.map(|pair| pair.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect()
    }

    /// # Errors
    /// `Config` if the key file is unreadable.
    pub fn key(&self) -> Result<Option<String>> {
        let from_variable = variable(KEY_FILE)?.filter(|file| !file.is_empty()).map(PathBuf::from);
        match self.backup_key_file.as_ref().or(from_variable.as_ref()) {
            Some(file) => read_key(file).map(Some),
            None => variable(KEY),
        }
    }

    fn old_keys(&self) -> Result<Vec<String>> {
        let listed = list_in(OLD_KEY_FILE)?.iter().map(|file| file.trim().into()).collect();
        for files in [self.backup_old_key_file.clone(), listed] {
            if !files.is_empty() {
                return files.iter().map(|file| read_key(file)).collect();
            }
        }
        list_in(OLD_KEYS)
    }
}

/// The items of a variable, which commas separate.
fn list_in(name: &str) -> Result<Vec<String>> {
    let items = variable(name)?.unwrap_or_default();
    Ok(items.split_terminator(',').map(String::from).collect())
}

/// A key that is not valid Unicode must not be treated as absent.
fn variable(name: &str) -> Result<Option<String>> {
    let value = std::env::var_os(name).map(|value| value.into_string()).transpose();
    value.map_err(|_| Error::invalid(format!("{name} is not UTF-8")))
}

fn read_key(file: &Path) -> Result<String> {
    let key = std::fs::read_to_string(file).map_err(|e| {
        Error::invalid(format!("the backup key file {} cannot be read: {e}", file.display()))
    })?;
    Ok(key.trim_end_matches(['\r', '\n']).to_string())
}
