//! The history of applied migrations, and its comparison with the application's list.
//!
//! The history is an ordinary table, so backups and dumps carry it along with the schema.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use super::definition::Migration;
use crate::api::transaction::Transaction;
use crate::backend::Backend;
use crate::options::ReadOptions;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS quorumlite_migrations(version INTEGER PRIMARY \
                      KEY, name TEXT NOT NULL, checksum TEXT, applied_at TEXT NOT NULL)";
const RECORD: &str = "INSERT INTO quorumlite_migrations VALUES (?, ?, ?, CURRENT_TIMESTAMP)";
const EXISTS: &str = "SELECT 1 FROM sqlite_schema WHERE name = 'quorumlite_migrations'";
const ALL: &str = "SELECT version, name, checksum FROM quorumlite_migrations";
const NEWEST: &str = "SELECT max(version) FROM quorumlite_migrations";

/// The result of [`Database::migrate`](crate::Database::migrate): migration versions, in ascending order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MigrationReport {
    /// Applied by this call.
    pub applied: Vec<u64>,
    /// Run and rolled back by a dry run; otherwise empty.
    pub pending: Vec<u64>,
    /// Applied earlier, or concurrently by another caller.
    pub present: Vec<u64>,
    /// Applied by a newer version of the application and unknown to this one.
    pub newer: Vec<u64>,
}

/// The statements that record `migration` in its own write. They fail if it is already recorded.
pub(super) fn record(migration: &Migration) -> [Statement; 2] {
    let version = Value::from(migration.version.cast_signed());
    let row = [version, migration.name.as_str().into(), migration.checksum().into()];
    [CREATE.into(), Statement::new(RECORD, row)]
}

/// Whether the history ends with `migration`. The cost does not grow with its length.
pub(super) async fn is_newest(transaction: &Transaction, migration: &Migration) -> Result<bool> {
    let rows = transaction.query(NEWEST, ()).await?;
    Ok(rows.get(0).and_then(|row| row[0].as_i64()) == Some(migration.version.cast_signed()))
}

/// Names and checksums, by version.
pub(super) struct History(BTreeMap<u64, (String, Option<String>)>);

impl History {
    pub(super) async fn read(database: &Backend, options: ReadOptions) -> Result<History> {
        if database.query_with(EXISTS.into(), options.clone()).await?.is_empty() {
            return Ok(History(BTreeMap::new()));
        }
        let rows = database.query_with(ALL.into(), options).await?;
        let text = |value: &Value| value.as_str().map(String::from);
        let records = rows.iter().filter_map(|row| {
            let version = u64::try_from(row[0].as_i64()?).ok()?;
            Some((version, (text(&row[1]).unwrap_or_default(), text(&row[2]))))
        });
        Ok(History(records.collect()))
    }

    /// Classifies versions as present, pending or newer. `all` must be sorted.
    ///
    /// # Errors
    /// `Config` if the history contradicts `all`.
    pub(super) fn compare(&self, all: &[Migration]) -> Result<MigrationReport> {
        let mut report = MigrationReport::default();
        for (&version, (name, checksum)) in &self.0 {
            match all.binary_search_by_key(&version, |migration| migration.version) {
                Ok(at) if all[at].name == *name && all[at].checksum() == *checksum => {
                    report.present.push(version);
                }
                Ok(at) => return Err(changed(&all[at], name)),
                Err(at) if at == all.len() => report.newer.push(version),
                Err(_) => return Err(missing(version, name)),
            }
        }
        let last = self.0.keys().next_back();
        for migration in all.iter().filter(|migration| !self.0.contains_key(&migration.version)) {
            if let Some(last) = last.filter(|last| **last > migration.version) {
                return Err(out_of_order(migration, *last));
            }
            report.pending.push(migration.version);
        }
        Ok(report)
    }
}

fn changed(migration: &Migration, name: &str) -> Error {
    let title = migration.title();
    let checksum = migration.checksum();
    let how = match checksum {
        _ if migration.name != name => format!("it was called {name:?}"),
        Some(checksum) => format!("its SQL now has the checksum {checksum}"),
        None => "it was SQL and is now a function".to_owned(),
    };
    let message = format!(
        "{title} has changed since it was applied ({how}): restore it, and put the change into a \
         new migration"
    );
    Error::new(ErrorCode::ConfigMigration, message)
}

fn missing(version: u64, name: &str) -> Error {
    let message = format!(
        "migration {version} ({name}) was applied but is missing from this program: restore it"
    );
    Error::new(ErrorCode::ConfigMigration, message)
}

fn out_of_order(migration: &Migration, last: u64) -> Error {
    let title = migration.title();
    let message =
        format!("{title} is not applied, but the later {last} is: give it a higher version");
    Error::new(ErrorCode::ConfigMigration, message)
}
