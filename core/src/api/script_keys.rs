//! [`ScriptKeys`]: lets a dump load although foreign keys are on.
//!
//! Many tools rely on SQLite's default, which is off. They replace a table by dropping it, and list
//! rows before their parents. A script that turns the keys on itself gets neither exception.

use std::collections::{BTreeMap, BTreeSet};

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::settings::ConnectionSetting;
use quorumlite_sqlite::{
    Connection, Limits, ScriptStatement, UnknownName, appended_table, created_table, dropped_table,
    has_keyword, refilled_table,
};

/// All names of tables are in lower case.
#[derive(Default)]
pub(super) struct ScriptKeys {
    /// The script has turned foreign keys on.
    pub(super) are_requested: bool,
    /// The tables whose DROP has run `ON DELETE` actions in the open transaction.
    cascaded: BTreeSet<String>,
    /// The tables that have got rows without a parent in it, with the first one's line and error.
    unchecked: BTreeMap<String, (u64, Error)>,
}

/// The positions of the DROP statements whose table `part` creates again. A rebuild, which copies
/// rows back, does not count.
pub(super) fn replacing_drops(part: &[ScriptStatement]) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let Some(first) = part.iter().position(|next| dropped_table(&next.sql).is_some()) else {
        return found;
    };
    let mut created = BTreeSet::new();
    let mut refilled = BTreeSet::new();
    for (position, next) in part.iter().enumerate().skip(first).rev() {
        created.extend(created_table(&next.sql).map(lower));
        refilled.extend(refilled_table(&next.sql).map(lower));
        if let Some(table) = dropped_table(&next.sql).map(lower)
            && created.contains(&table)
            && !refilled.contains(&table)
        {
            found.insert(position);
        }
    }
    found
}

impl ScriptKeys {
    /// Whether `sql` must run with foreign keys off. Call this before each statement.
    ///
    /// # Errors
    /// `FORBIDDEN_STATEMENT` if it turns out too late that a DROP was part of a replacement.
    pub(super) fn exempts(
        &mut self,
        connection: &mut Connection,
        sql: &str,
        is_replacing_drop: bool,
        limits: &Limits,
    ) -> Result<bool> {
        if self.are_requested {
            return Ok(false);
        } else if is_replacing_drop {
            return Ok(true);
        }
        if let Some(table) = dropped_table(sql)
            && connection.settings().get(ConnectionSetting::ForeignKeys) != Some(false)
            && !connection.dependent_children(&table, limits)?.is_empty()
        {
            self.cascaded.insert(lower(table));
        } else if !self.cascaded.is_empty()
            && let Some(table) = created_table(sql).map(lower)
            && self.cascaded.contains(&table)
        {
            let message = format!(
                "this creates {table} again, but dropping it has deleted or changed the rows that \
                 refer to it, so the transaction was rolled back. To keep them, begin the script \
                 with PRAGMA foreign_keys = OFF. To delete them, run DELETE before DROP TABLE"
            );
            return Err(Error::new(ErrorCode::ForbiddenStatement, message));
        }
        Ok(false)
    }

    /// Takes the `error` of a statement. If that only adds rows whose parents may come later, it
    /// must run again with foreign keys off, and [`ScriptKeys::check`] makes up for that.
    ///
    /// # Errors
    /// `error`, in all other cases.
    pub(super) fn postpone(
        &mut self,
        connection: &mut Connection,
        statement: &ScriptStatement,
        error: Error,
        limits: &Limits,
    ) -> Result<()> {
        let may_lack_parent = error.code().as_str() == "SQLITE_CONSTRAINT_FOREIGNKEY"
            || matches!(UnknownName::of(&error), Some(UnknownName::Table(_)));
        if self.are_requested || !may_lack_parent || !connection.in_transaction() {
            return Err(error);
        }
        let Some(table) = appended_table(&statement.sql).map(lower) else { return Err(error) };
        if self.unchecked.contains_key(&table) {
            return Ok(());
        }
        // A trigger or ON CONFLICT REPLACE could break the keys of other tables.
        let definitions = format!(
            "SELECT sql FROM main.sqlite_schema WHERE type <> 'index' AND lower(tbl_name) = {}",
            literal(&table)
        );
        let is_plain = match connection.run(&definitions, limits)?.values() {
            [only] => only[0].as_str().is_some_and(|sql| !has_keyword(sql, "CONFLICT")),
            _ => false,
        };
        if !is_plain {
            return Err(error);
        }
        self.unchecked.insert(table, (statement.line, error));
        Ok(())
    }

    /// Call this before a commit.
    ///
    /// # Errors
    /// The postponed one, if a table still has rows without a parent.
    pub(super) fn check(&mut self, connection: &mut Connection, limits: &Limits) -> Result<()> {
        for (table, (line, error)) in std::mem::take(&mut self.unchecked) {
            let orphans =
                format!("SELECT 1 FROM pragma_foreign_key_check({}) LIMIT 1", literal(&table));
            if !connection.run(&orphans, limits)?.is_empty() {
                return Err(error.keep_reason().with_advice(format_args!(
                    "from line {line} on, {table} gets rows without a parent, and some still have \
                     none at the commit. To keep them, begin the script with PRAGMA foreign_keys = \
                     OFF"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn end_transaction(&mut self) {
        self.cascaded.clear();
        self.unchecked.clear();
    }
}

fn lower(name: String) -> String {
    name.to_ascii_lowercase()
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
