//! Applies [`ConnectionSettings`] to a connection, and reads them back.

use quorumlite_base::error::Result;
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::error::convert;
use crate::sql::Pragma;

/// Unlike their PRAGMAs, these also work within a transaction.
const SWITCHES: [(ConnectionSetting, DbConfig); 4] = [
    (ConnectionSetting::ForeignKeys, DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY),
    (ConnectionSetting::DqsDml, DbConfig::SQLITE_DBCONFIG_DQS_DML),
    (ConnectionSetting::DqsDdl, DbConfig::SQLITE_DBCONFIG_DQS_DDL),
    (ConnectionSetting::LegacyAlterTable, DbConfig::SQLITE_DBCONFIG_LEGACY_ALTER_TABLE),
];
/// `case_sensitive_like` cannot be one of them: once a connection has run that PRAGMA, it fails to
/// read a schema with LIKE in an index.
const PRAGMAS: [(ConnectionSetting, &str); 2] = [
    (ConnectionSetting::RecursiveTriggers, "recursive_triggers"),
    (ConnectionSetting::SecureDelete, "secure_delete"),
];

/// The VFS turns `secure_delete` on, as it does for a driver.
const ON_BY_DEFAULT: [ConnectionSetting; 2] =
    [ConnectionSetting::ForeignKeys, ConnectionSetting::SecureDelete];

/// The settings in which the defaults of SQLite and rqlite differ from ours, with their values.
pub fn sqlite_defaults() -> ConnectionSettings {
    let lenient = ConnectionSettings::default().with(ConnectionSetting::DqsDml, true);
    lenient.with(ConnectionSetting::DqsDdl, true).with(ConnectionSetting::ForeignKeys, false)
}

/// Changes the settings from `old` to `new`.
pub(crate) fn apply(
    sqlite: &Connection,
    old: ConnectionSettings,
    new: ConnectionSettings,
) -> Result<()> {
    let is_on = |settings: ConnectionSettings, setting| {
        settings.get(setting).unwrap_or(ON_BY_DEFAULT.contains(&setting))
    };
    for (setting, switch) in SWITCHES {
        sqlite.set_db_config(switch, is_on(new, setting)).map_err(convert)?;
    }
    for (setting, name) in PRAGMAS {
        if is_on(old, setting) != is_on(new, setting) {
            sqlite.pragma_update(None, name, is_on(new, setting)).map_err(convert)?;
        }
    }
    Ok(())
}

/// Whether `pragma` may change a setting.
pub(crate) fn may_change(pragma: &Pragma) -> bool {
    let names = ["foreign_keys", "legacy_alter_table", "recursive_triggers", "secure_delete"];
    names.contains(&pragma.name.as_str())
}

pub(crate) fn read(sqlite: &Connection) -> Result<ConnectionSettings> {
    let switches = SWITCHES.map(|(setting, switch)| (setting, sqlite.db_config(switch)));
    let pragmas = PRAGMAS
        .map(|(setting, name)| (setting, sqlite.pragma_query_value(None, name, |row| row.get(0))));
    let add = |all: ConnectionSettings, (setting, is_on): (_, rusqlite::Result<bool>)| {
        Ok(all.with(setting, is_on.map_err(convert)?))
    };
    switches.into_iter().chain(pragmas).try_fold(ConnectionSettings::default(), add)
}
