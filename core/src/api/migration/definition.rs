//! [`Migration`] and [`Migrations`]: an application's migrations, from a list or a folder.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};
use sha2::{Digest, Sha256};

use crate::api::transaction::Transaction;

/// The largest integer that every binding represents exactly.
const MAX_VERSION: u64 = (1 << 53) - 1;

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
        Migration { version, name, work, keys_off: false }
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

impl Migrations {
    /// Loads the migrations, sorted by version.
    pub(super) async fn load(&self) -> Result<Vec<Migration>> {
        let mut all = match self.clone() {
            Migrations::List(all) => all,
            Migrations::Folder(path) => blocking(move || read_folder(&path)).await?,
        };
        all.sort_by_key(|migration| migration.version);
        if let Some([one, other]) = all.windows(2).find(|two| two[0].version == two[1].version) {
            let one = one.title();
            let other = other.title();
            return Err(invalid_migration(format!(
                "{one} and {other} have the same version: renumber one"
            )));
        }
        match all.last() {
            None => Err(invalid_migration("no migrations were found: check the folder or list")),
            Some(last) if last.version > MAX_VERSION => Err(invalid_migration(format!(
                "{}: the version exceeds {MAX_VERSION}",
                last.title()
            ))),
            Some(_) => Ok(all),
        }
    }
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

/// Reads all `.sql` files except hidden ones and other tools' down migrations. Blocks.
///
/// # Errors
/// `Config` if a file is unreadable or has no version, or a subfolder has a migration: skipping it
/// would hide a mistake.
fn read_folder(folder: &Path) -> Result<Vec<Migration>> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(|e| failed(folder, e))? {
        let entry = entry.map_err(|e| failed(folder, e))?;
        let path = entry.path();
        let file = entry.file_name();
        let file = file.to_string_lossy();
        if path.is_dir() {
            refuse_nested(&path, false)?;
            continue;
        }
        let Some(stem) = stem(&file) else { continue };
        let (version, name) = numbered(stem).ok_or_else(|| {
            invalid_migration(format!(
                "{} has no version: name it like 0001_people.sql",
                path.display()
            ))
        })?;
        let sql = std::fs::read_to_string(&path).map_err(|e| failed(&path, e))?;
        all.push(Migration::sql(version, name, sql));
    }
    Ok(all)
}

/// Refuses a migration in the subfolder `folder`. It is not applied, because 0.4 skipped it, and
/// its change may have been made in another way since. Other SQL, such as `seeds/people.sql`, is
/// no migration unless a folder on the way to it has a version.
fn refuse_nested(folder: &Path, has_version: bool) -> Result<()> {
    let starts_with_digit = |name: &str| name.starts_with(|c: char| c.is_ascii_digit());
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    // Only root can read the `lost+found` of a volume.
    if name.starts_with(['.', '_']) || name == "lost+found" {
        return Ok(());
    }
    let has_version = has_version || starts_with_digit(&name);
    for entry in std::fs::read_dir(folder).map_err(|e| failed(folder, e))? {
        let entry = entry.map_err(|e| failed(folder, e))?;
        let path = entry.path();
        // Links are not followed here, as they may form a cycle.
        if entry.file_type().map_err(|e| failed(&path, e))?.is_dir() {
            refuse_nested(&path, has_version)?;
        } else if let Some(stem) = stem(&entry.file_name().to_string_lossy().to_lowercase())
            && stem != "down"
            && (has_version || starts_with_digit(stem) || matches!(stem, "migration" | "up"))
        {
            return Err(invalid_migration(format!(
                "{} is in a subfolder, where migrations are not read. To apply it, move it into \
                 the folder itself under a name like 0002_pets.sql, with a higher version than \
                 any that is applied. If the database has this change already, or should not get \
                 it, put _ before the subfolder's name",
                path.display()
            )));
        }
    }
    Ok(())
}

fn failed(path: &Path, e: std::io::Error) -> Error {
    invalid_migration(format!("migrations cannot be read from {}: {e}", path.display()))
        .with_source(e)
}

/// The file name without extensions, if the file is a migration.
fn stem(file: &str) -> Option<&str> {
    let (stem, ending) = file.rsplit_once('.')?;
    let is_down = stem.to_ascii_lowercase().ends_with(".down");
    let counts = ending.eq_ignore_ascii_case("sql") && !file.starts_with('.') && !is_down;
    counts.then(|| stem.strip_suffix(".up").unwrap_or(stem))
}

fn numbered(stem: &str) -> Option<(u64, &str)> {
    let (digits, name) = stem.split_once(['_', '-']).unwrap_or((stem, ""));
    Some((digits.parse().ok()?, name))
}
