//! Makes a device's REPLACE fire delete triggers, which SQLite does only with `recursive_triggers`
//! (<https://www.sqlite.org/lang_conflict.html>). It would otherwise evade the application's. A watch
//! needs that too, if it cannot look up the replaced rows.
//!
//! That setting also lets a trigger fire itself, so only a statement that needs it gets it.

use std::collections::BTreeSet;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::Statement;
use rusqlite::ffi;

use crate::access::TableUse;
use crate::connection::{Connection, Limits};
use crate::sql::{Verb, has_replace_clause, is_one_of, tokens, unquote};

const TRIGGERS: &str =
    "SELECT sql FROM main.sqlite_schema WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE";
const TRIGGER_NAMES: &str =
    "SELECT name FROM main.sqlite_schema WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE";
/// Any column may be behind a generated one, and `ON CONFLICT` belongs to no other kind of index.
const UNIQUE_COLUMN: &str = "SELECT c.name FROM pragma_table_xinfo(?1, 'main') c \
    WHERE (c.name = ?2 OR c.hidden OR ?2 = 'ROWID') AND (c.pk OR c.name IN (SELECT i.name \
    FROM pragma_index_list(?1, 'main') l, pragma_index_info(l.name, 'main') i WHERE l.\"unique\"))";

impl Connection {
    /// The settings with which `statement` runs if it comes from a device. It `is_offline` if it
    /// goes through the outbox. This leaves the connection with the statement's own settings.
    pub fn settings_for_device(
        &mut self,
        statement: &Statement,
        is_offline: bool,
        limits: &Limits,
    ) -> Result<ConnectionSettings> {
        let Statement { sql, settings, .. } = statement;
        self.configure(*settings)?;
        if Verb::of(sql) != Verb::Change {
            return Ok(*settings);
        }
        let uses = self.current_uses_of(sql, limits)?;
        let inheriting = self.replacing_in_triggers(&uses)?;
        for used in &uses {
            if !inheriting.contains(&used) && !self.replaces(sql, used)? {
                continue;
            }
            let is_watched = is_offline && self.is_own_change(used)?;
            if self.has_delete_trigger(used)? || is_watched && !self.can_look_up(used, &uses)? {
                return Ok(settings.with(ConnectionSetting::RecursiveTriggers, true));
            }
        }
        Ok(*settings)
    }

    /// Whether `used` may delete rows that are in its way. The clause of a statement also holds in
    /// its triggers.
    pub(super) fn replaces(&mut self, sql: &str, used: &TableUse) -> Result<bool> {
        if !matches!(used.code, ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE) {
            return Ok(false);
        }
        let trigger = match &used.accessor {
            Some(name) => self.definition("trigger", name)?,
            None => None,
        };
        if has_replace_clause(sql) || trigger.is_some_and(|it| replaces_in(&it, &used.table)) {
            return Ok(true);
        }
        if !self.definition("table", &used.table)?.is_some_and(|it| has_replace_clause(&it)) {
            return Ok(false);
        }
        Ok(used.code == ffi::SQLITE_INSERT
            || !self.find_texts(UNIQUE_COLUMN, [&used.table, &used.column])?.is_empty())
    }

    /// The `uses` for which a trigger says REPLACE. That also holds in the triggers that they fire.
    pub(super) fn replacing_in_triggers<'a>(
        &mut self,
        uses: &'a BTreeSet<TableUse>,
    ) -> Result<Vec<&'a TableUse>> {
        let is_write =
            |used: &&TableUse| matches!(used.code, ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE);
        let mut replacing = Vec::new();
        let mut others = Vec::new();
        for used in uses.iter().filter(is_write) {
            let Some(name) = &used.accessor else { continue };
            if self.definition("trigger", name)?.is_some_and(|it| replaces_in(&it, &used.table)) {
                replacing.push(used);
            } else {
                others.push(used);
            }
        }
        let mut next = 0;
        while let Some(outer) = replacing.get(next) {
            let fired = self.find_texts(TRIGGER_NAMES, [&outer.table])?;
            let is_fired =
                |used: &mut &TableUse| used.accessor.as_ref().is_some_and(|it| fired.contains(it));
            replacing.extend(others.extract_if(.., is_fired));
            next += 1;
        }
        Ok(replacing)
    }

    /// Whether a watch can find the rows that `used` replaces. A BEFORE trigger of the application
    /// runs after that search, so it must not be able to write the table.
    fn can_look_up(&mut self, used: &TableUse, uses: &BTreeSet<TableUse>) -> Result<bool> {
        let writes_table = |other: &TableUse| {
            other.table == used.table && other.code != ffi::SQLITE_READ && other.accessor.is_some()
        };
        let is_before = |sql: &String| {
            let word = tokens(sql).find(|token| is_one_of(token, &["AFTER", "ON"]));
            word.is_some_and(|word| word.eq_ignore_ascii_case("ON"))
        };
        let may_interfere = uses.iter().any(writes_table)
            && self.find_texts(TRIGGERS, [&used.table])?.iter().any(is_before);
        Ok(!may_interfere && self.unique_keys(&used.table)?.is_some())
    }

    fn has_delete_trigger(&mut self, used: &TableUse) -> Result<bool> {
        let is_for_delete = |sql: &String| {
            let event = tokens(sql).find(|token| is_one_of(token, &["DELETE", "INSERT", "UPDATE"]));
            event.is_some_and(|event| event.eq_ignore_ascii_case("DELETE"))
        };
        Ok(self.find_texts(TRIGGERS, [&used.table])?.iter().any(is_for_delete))
    }
}

/// Whether a statement of `trigger` replaces rows of `table`.
fn replaces_in(trigger: &str, table: &str) -> bool {
    let words = || tokens(trigger).filter(|token| !token.eq_ignore_ascii_case("INTO"));
    words().zip(words().skip(1)).any(|(word, next)| {
        word.eq_ignore_ascii_case("REPLACE") && unquote(next).eq_ignore_ascii_case(table)
    })
}

/// Explains the `error` of a statement that has got `recursive_triggers` without asking for it.
pub(super) fn explain_recursion(error: Error) -> Error {
    // The text depends on the version of SQLite.
    let texts = ["triggers nested too deep", "too many levels of trigger recursion"];
    if !texts.iter().any(|text| error.message().contains(text)) {
        return error;
    }
    error.with_advice(
        "a device's REPLACE runs with recursive_triggers, so that it fires delete triggers. Use an \
         upsert, or keep the trigger from firing itself, as with UPDATE OF",
    )
}
