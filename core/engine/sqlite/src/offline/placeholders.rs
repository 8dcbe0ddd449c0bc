//! Gives [`PLACEHOLDERS`] to the pending rows of an append-only table. Once a table has one, SQLite
//! chooses the next by itself.

use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSetting;
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER;

use crate::connection::{Connection, Limits};
use crate::deferred::{PLACEHOLDERS, WrittenRows};
use crate::error::convert;
use crate::sql::quote;

impl Connection {
    /// Changes the keys of those new `rows` that are in append-only tables. No trigger and no foreign
    /// key notices that.
    ///
    /// # Errors
    /// `Constraint` if a CHECK refuses the new key; a failure of this node.
    pub fn hide_appended_keys(&mut self, rows: &WrittenRows) -> Result<()> {
        for (table, rowids) in &rows.inserted {
            if let Some(key) = self.append_only_key(table)? {
                self.move_to_placeholders(table, &key, rowids)?;
            }
        }
        Ok(())
    }

    fn move_to_placeholders(&mut self, table: &str, key: &str, rowids: &[i64]) -> Result<()> {
        let first = PLACEHOLDERS.start;
        if rowids.iter().all(|rowid| *rowid >= first) {
            return Ok(());
        }
        let (table, key) = (quote(table), quote(key));
        let sql = format!(
            "UPDATE OR ABORT main.{table} \
             SET {key} = (SELECT max(max({key}) + 1, {first}) FROM main.{table}) \
             WHERE {key} = ?"
        );
        self.configure(self.settings().with(ConnectionSetting::ForeignKeys, false))?;
        self.with_sqlite(&Limits::none(), |sqlite| {
            sqlite.set_db_config(SQLITE_DBCONFIG_ENABLE_TRIGGER, false).map_err(convert)?;
            let moved = move_rows(sqlite, &sql, rowids);
            sqlite.set_db_config(SQLITE_DBCONFIG_ENABLE_TRIGGER, true).and(moved).map_err(convert)
        })
    }
}

fn move_rows(sqlite: &rusqlite::Connection, sql: &str, rowids: &[i64]) -> rusqlite::Result<()> {
    let mut update = sqlite.prepare(sql)?;
    for rowid in rowids.iter().filter(|rowid| **rowid < PLACEHOLDERS.start) {
        update.execute([rowid])?;
    }
    Ok(())
}
