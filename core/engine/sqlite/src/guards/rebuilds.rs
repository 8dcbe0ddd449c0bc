//! [`Rebuilds`]: refuses to complete a table's rebuild that has cost rows of other tables.
//!
//! With foreign keys on, DROP TABLE runs the `ON DELETE` actions of the table's children
//! (<https://www.sqlite.org/foreignkeys.html#fk_schemacommands>). That may be wanted, but not if
//! the transaction then puts rows back under that name, or has only moved the table aside.

use quorumlite_base::error::{Error, ErrorCode, Result};
use rusqlite::Connection;

use crate::error::convert;
use crate::sql::{dropped_table, new_table_name, quote, refilled_table};

/// What the open transaction has done to tables.
#[derive(Default)]
pub(crate) struct Rebuilds {
    /// Those whose DROP has changed rows of their children.
    cascaded: Vec<String>,
    /// The new names of those that it has renamed.
    renamed: Vec<String>,
}

impl Rebuilds {
    pub(crate) fn clear(&mut self) {
        self.cascaded.clear();
        self.renamed.clear();
    }

    /// Call this before `sql` runs.
    ///
    /// # Errors
    /// `FORBIDDEN_STATEMENT`, after which the transaction must be rolled back.
    pub(crate) fn check(&mut self, sqlite: &Connection, sql: &str) -> Result<()> {
        if sqlite.is_autocommit() {
            self.clear();
            return Ok(());
        }
        self.renamed.extend(new_table_name(sql));
        if self.cascaded.is_empty() {
            return Ok(());
        }
        // An earlier DROP of that name may have been rolled back to a savepoint.
        if let Some(table) = dropped_table(sql) {
            self.cascaded.retain(|dropped| !dropped.eq_ignore_ascii_case(&table));
        }
        match refilled_table(sql) {
            Some(table) if includes(&self.cascaded, &table) => Err(refusal(&table)),
            _ => Ok(()),
        }
    }

    /// Call this after a DROP of `table` that has changed more rows than the table had.
    ///
    /// # Errors
    /// As [`Rebuilds::check`].
    pub(crate) fn note_cascade(&mut self, table: String) -> Result<()> {
        if includes(&self.renamed, &table) {
            return Err(refusal(&table));
        }
        self.cascaded.push(table);
        Ok(())
    }
}

fn includes(tables: &[String], table: &str) -> bool {
    tables.iter().any(|other| other.eq_ignore_ascii_case(table))
}

fn refusal(table: &str) -> Error {
    let message = format!(
        "this rebuilds a table, but dropping {table} has deleted or changed the rows that refer to \
         it, so the transaction was rolled back. To keep them, use migrate(), or begin a script or \
         a session with PRAGMA foreign_keys = OFF. To delete them, run DELETE before DROP TABLE"
    );
    Error::new(ErrorCode::ForbiddenStatement, message)
}

/// The foreign keys of other tables to the table `?1`, which need not exist. Each list of keys
/// compiles a PRAGMA, so only definitions with that name count. A quote in it may be doubled there.
const KEYS_TO_TABLE: &str = "SELECT child.name, key.\"from\", key.on_delete \
    FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS key \
    WHERE child.type = 'table' AND child.name <> ?1 COLLATE NOCASE \
    AND (instr(upper(child.sql), upper(?1)) OR ?1 GLOB '*[\"''`]*') \
    AND key.\"table\" = ?1 COLLATE NOCASE AND key.seq = 0";

/// Whether another table has a foreign key to `table`.
pub(crate) fn has_children(sqlite: &Connection, table: &str) -> Result<bool> {
    sqlite.prepare(KEYS_TO_TABLE).and_then(|mut query| query.exists([table])).map_err(convert)
}

/// The other tables with rows that an `ON DELETE` action would change if `table` were emptied.
pub(crate) fn dependent_children(sqlite: &Connection, table: &str) -> Result<Vec<String>> {
    let find = || -> rusqlite::Result<Vec<String>> {
        let mut query = sqlite.prepare(KEYS_TO_TABLE)?;
        let mut keys = query.query([table])?;
        let mut children = Vec::new();
        while let Some(key) = keys.next()? {
            let (child, column, action): (String, String, String) =
                (key.get(0)?, key.get(1)?, key.get(2)?);
            let has_action = action != "NO ACTION" && action != "RESTRICT";
            let sql = format!("SELECT 1 FROM {} WHERE {} NOT NULL", quote(&child), quote(&column));
            if has_action && sqlite.prepare(&sql)?.exists([])? {
                children.push(child);
            }
        }
        Ok(children)
    };
    find().map_err(convert)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_is_found_however_it_spells_its_parent() {
        let spellings = [
            ("parent", "PARENT"),
            ("Pär ent", "[pär ENT]"),
            ("a\"b", "\"a\"\"b\""),
            ("a'b", "'a''b'"),
            ("a`b", "`a``b`"),
        ];
        for (name, spelled) in spellings {
            let sqlite = Connection::open_in_memory().unwrap();
            sqlite.execute_batch(&format!("CREATE TABLE child(p REFERENCES {spelled})")).unwrap();
            assert!(has_children(&sqlite, name).unwrap(), "{name}");
            assert!(!has_children(&sqlite, "p").unwrap(), "{name}");
        }
    }
}
