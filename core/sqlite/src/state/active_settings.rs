//! [`ActiveSettings`]: configures a shared connection for the settings of each statement.
//!
//! A connection keeps its configuration until a statement needs another, because a change discards
//! all compiled statements. Internal statements must therefore work under any configuration.
//!
//! Settings belong to the statement, because a PRAGMA can change them within a transaction. The
//! writer applies them before a command's budget starts.

use std::cell::Cell;
use std::ffi::CStr;

use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSetting::{
    self, CaseSensitiveLike, DqsDdl, DqsDml, ForeignKeys, LegacyAlterTable, RecursiveTriggers,
};
use quorumlite_base::settings::ConnectionSettings;
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::functions::patterns;
use crate::policy::{analyze, schema};
use crate::runtime::error::Failure;
use crate::runtime::{error, internal};

/// The key of the connection's client data.
const KEY: &CStr = c"quorumlite_settings";

const OPTIONS: [(ConnectionSetting, DbConfig); 4] = [
    (ForeignKeys, DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY),
    (DqsDml, DbConfig::SQLITE_DBCONFIG_DQS_DML),
    (DqsDdl, DbConfig::SQLITE_DBCONFIG_DQS_DDL),
    (LegacyAlterTable, DbConfig::SQLITE_DBCONFIG_LEGACY_ALTER_TABLE),
];

/// The configuration of a new connection.
fn initial() -> ConnectionSettings {
    let keys = ConnectionSettings::default().with(ForeignKeys, true);
    let off = [DqsDml, DqsDdl, RecursiveTriggers, CaseSensitiveLike, LegacyAlterTable];
    off.into_iter().fold(keys, |all, setting| all.with(setting, false))
}

struct State {
    /// The database's defaults, with every setting set.
    defaults: Cell<ConnectionSettings>,
    /// The directives of the running command.
    command: Cell<ConnectionSettings>,
    /// Every setting is set, or none after a change that was interrupted.
    current: Cell<ConnectionSettings>,
}

#[derive(Clone, Copy)]
pub(crate) struct ActiveSettings<'a> {
    conn: &'a Connection,
    state: &'a State,
}

impl<'a> ActiveSettings<'a> {
    /// Fails only if the first call for `conn` runs out of memory.
    pub(crate) fn of(conn: &'a Connection) -> Result<Self> {
        let new = || State {
            defaults: initial().into(),
            command: Cell::default(),
            current: initial().into(),
        };
        // SAFETY: only this function uses the key. It never replaces the value, which therefore
        // lives until the connection closes.
        let state = unsafe {
            match conn.get_clientdata::<State, _>(KEY).map_err(error::internal)? {
                Some(state) => state,
                None => &*conn.set_clientdata(KEY, Some(new())).map_err(error::internal)?,
            }
        };
        Ok(ActiveSettings { conn, state })
    }

    pub(crate) fn set_defaults(self, defaults: ConnectionSettings) {
        self.state.defaults.set(defaults.or(initial()));
    }

    /// Overrides the default for the rest of a command. Pass `None` when a command begins.
    pub(crate) fn set_command_foreign_keys(self, on: Option<bool>) {
        self.state.command.set(ConnectionSettings::default().with(ForeignKeys, on));
    }

    pub(crate) fn is_on(self, setting: ConnectionSetting) -> bool {
        self.state.current.get().get(setting) == Some(true)
    }

    fn resolve(self, settings: ConnectionSettings) -> ConnectionSettings {
        settings.or(self.state.command.get()).or(self.state.defaults.get())
    }

    /// Whether `conn` is already configured for `settings`.
    pub(crate) fn matches(conn: &Connection, settings: ConnectionSettings) -> bool {
        ActiveSettings::of(conn).is_ok_and(|own| own.state.current.get() == own.resolve(settings))
    }

    /// Configures a connection that writes. Calls `reload` if the cached schema is now stale.
    pub(crate) fn configure(
        self,
        settings: ConnectionSettings,
        reload: impl FnOnce(&Connection) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let wanted = self.resolve(settings);
        let before = self.state.current.take();
        if before != wanted && self.change(before, wanted).map_err(Failure::Node)? {
            reload(self.conn)?;
        }
        self.state.current.set(wanted);
        Ok(())
    }

    /// Configures a read connection.
    pub(crate) fn configure_reader(conn: &Connection, settings: ConnectionSettings) -> Result<()> {
        let own = ActiveSettings::of(conn)?;
        let (before, wanted) = (own.state.current.take(), own.resolve(settings));
        if before != wanted && own.change(before, wanted)? {
            analyze::reload(conn)?;
        }
        let like = wanted.get(CaseSensitiveLike);
        if before.get(CaseSensitiveLike) != like {
            patterns::use_indexes(conn, like == Some(true))?;
        }
        own.state.current.set(wanted);
        Ok(())
    }

    /// Configures a read connection so that a compiled text uses every table that it could use
    /// under any settings.
    pub(crate) fn configure_for_dependencies(conn: &Connection) -> Result<()> {
        let on = [ForeignKeys, DqsDml, RecursiveTriggers].into_iter();
        Self::configure_reader(conn, on.fold(initial(), |all, setting| all.with(setting, true)))
    }

    /// Returns whether the schema must be reloaded.
    fn change(self, before: ConnectionSettings, wanted: ConnectionSettings) -> Result<bool> {
        let changed = |setting| wanted.get(setting).filter(|on| before.get(setting) != Some(*on));
        // SQLite would recompile while stepping, under other limits.
        self.conn.flush_prepared_statement_cache();
        for (setting, option) in OPTIONS {
            if let Some(on) = changed(setting) {
                self.conn.set_db_config(option, on).map_err(error::internal)?;
            }
        }
        if let Some(on) = changed(RecursiveTriggers) {
            internal::batch(self.conn, &format!("PRAGMA recursive_triggers = {on}"))?;
        }
        // SQLite caches the columns of a view, even if it would no longer compile.
        Ok(changed(DqsDml).is_some() && schema::has_view_with_double_quotes(self.conn)?)
    }
}
