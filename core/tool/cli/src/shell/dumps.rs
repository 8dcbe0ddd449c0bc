//! [`Dumps`]: finds the statements of a file or a pipe that need foreign keys off, as `sqlite3` has
//! them by default.
//!
//! Unlike `quorumlite load`, the shell cannot look ahead, so it goes by the form of a statement.

use std::collections::BTreeSet;

use quorumlite::driver::{
    appended_table, created_table, dropped_table, first_keyword, is_one_of, setting_of,
};
use quorumlite::{ConnectionSetting, ConnectionSettings, Statement};

/// The first keywords of the statements that may change rows.
const CHANGES: [&str; 5] = ["INSERT", "REPLACE", "UPDATE", "DELETE", "WITH"];

#[derive(Default)]
pub struct Dumps {
    /// The current command comes from a file or a pipe.
    pub is_reading: bool,
    /// The user has turned foreign keys on.
    are_keys_requested: bool,
    /// The open transaction has turned them off, which SQLite ignores.
    are_keys_declined: bool,
    /// The tables that the open transaction has created, in lower case.
    created: BTreeSet<String>,
}

impl Dumps {
    /// Takes the next statement. Returns it with foreign keys off if it is a `DROP TABLE`, adds rows
    /// to a table that its transaction has created, or changes rows after that has turned them off.
    pub fn adapt(&mut self, sql: &str, in_transaction: bool) -> Option<Statement> {
        if let Some((ConnectionSetting::ForeignKeys, is_on)) = setting_of(sql) {
            self.are_keys_requested = is_on;
            self.are_keys_declined = !is_on;
        }
        if in_transaction {
            self.created.extend(created_table(sql).map(|table| table.to_ascii_lowercase()));
        } else {
            self.created.clear();
            self.are_keys_declined = false;
        }
        if !self.is_reading || self.are_keys_requested {
            return None;
        }
        let is_new = |table: String| self.created.contains(&table.to_ascii_lowercase());
        let is_dumped = dropped_table(sql).is_some()
            || self.are_keys_declined && is_one_of(first_keyword(sql), &CHANGES)
            || !self.created.is_empty() && appended_table(sql).is_some_and(is_new);
        let settings = ConnectionSettings::default().with(ConnectionSetting::ForeignKeys, false);
        is_dumped.then(|| Statement::from(sql).with_settings(settings))
    }
}
