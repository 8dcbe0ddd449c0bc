//! [`Migration`] and [`Migrations`]: an application's migrations, from a list or a folder.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{Error, ErrorCode, Result};
use sha2::{Digest, Sha256};

use crate::api::transaction::Transaction;

pub(super) type Function = Arc<dyn Fn(Transaction) -> Boxed<'static, Result<()>> + Send + Sync>;

#[derive(Clone)]
pub(super) enum Work {
    Sql(Arc<str>),
    /// `None` if the caller of a [`Migrator`](crate::Migrator) runs it.
    Function(Option<Function>),
}

/// One numbered change of the database. Versions go from 0 to 2<sup>53</sup> − 1, with any gaps.
#[derive(Clone)]
pub struct Migration {
    pub(super) version: u64,
    pub(super) name: String,
    pub(super) work: Work,
    pub(super) keys_off: bool,
    /// The version of the migration whose down migration this is, to judge by the files' names.
    pub(super) may_undo: Option<u64>,
}

impl Migration {
    /// A migration that runs a SQL script.
    pub fn sql(version: u64, name: impl Into<String>, sql: impl Into<String>) -> Migration {
        Migration::of(version, name.into(), Work::Sql(sql.into().into()))
    }

    /// A migration that calls `work` with a transaction, which `work` must not end. As with
    /// [`Database::transaction`](crate::Database::transaction), it may run more than once.
    pub fn function<F, Fut>(version: u64, name: impl Into<String>, work: F) -> Migration
    where
        F: Fn(Transaction) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        let work: Function = Arc::new(move |transaction| boxed(work(transaction)));
        Migration::of(version, name.into(), Work::Function(Some(work)))
    }

    /// A migration that the caller of a [`Migrator`](crate::Migrator) runs, for example in another
    /// language.
    pub fn external(version: u64, name: impl Into<String>) -> Migration {
        Migration::of(version, name.into(), Work::Function(None))
    }

    /// Disables foreign keys during the migration and checks them at its end, as if it began with
    /// `PRAGMA foreign_keys = OFF`.
    pub fn foreign_keys_off(self, off: bool) -> Migration {
        Migration { keys_off: off, ..self }
    }

    fn of(version: u64, name: String, work: Work) -> Migration {
        Migration { version, name, work, keys_off: false, may_undo: None }
    }

    /// The SQL's checksum, ignoring a BOM, outer whitespace and CRLF. `None` for a function.
    pub(super) fn checksum(&self) -> Option<String> {
        let Work::Sql(sql) = &self.work else { return None };
        let sql = sql.trim_start_matches('\u{feff}').trim().replace("\r\n", "\n");
        Some(Sha256::digest(sql).iter().map(|byte| format!("{byte:02x}")).collect())
    }

    /// The migration's name in messages.
    pub(super) fn title(&self) -> String {
        format!("migration {} ({})", self.version, self.name)
    }
}

impl fmt::Debug for Migration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.title())
    }
}

/// All migrations of an application, including those already applied.
#[derive(Debug, Clone)]
pub enum Migrations {
    /// A folder of files with names like `0001_people.sql`.
    Folder(PathBuf),
    /// A list, in any order.
    List(Vec<Migration>),
}

impl From<Vec<Migration>> for Migrations {
    fn from(all: Vec<Migration>) -> Self {
        Migrations::List(all)
    }
}

impl From<&Path> for Migrations {
    fn from(folder: &Path) -> Self {
        Migrations::Folder(folder.to_owned())
    }
}

pub(super) fn invalid_migration(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::ConfigMigration, message)
}
