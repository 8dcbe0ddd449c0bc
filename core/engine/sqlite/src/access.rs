//! [`Access`]: what a statement does, as the authorizer has seen it during the compilation.

use std::collections::BTreeSet;
use std::ffi::c_int;

use rusqlite::ffi;

use crate::authorizer::Action;
use crate::sql::{Pragma, is_one_of, starts_with};

/// A statement that controls transactions. Savepoints have their name in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

/// What a statement does.
#[derive(Debug, Clone, Default)]
pub struct Access {
    pub control: Option<Control>,
    pub is_read_only: bool,
    /// Present if it is a PRAGMA. This comes from its tokens, because the authorizer also reports
    /// the PRAGMAs that a virtual table runs when it is first used.
    pub pragma: Option<Pragma>,
    /// Whether it is an ATTACH or a DETACH.
    pub attaches: bool,
    /// Whether it changes rows or objects in an attached database.
    pub changes_attached: bool,
    /// Whether it uses a table that is known to be in an attached database.
    pub(crate) names_attached: bool,
    /// The other ones among [`Access::tables`]. SQLite does not say where a table is if a statement
    /// reads none of its columns.
    pub(crate) other_tables: BTreeSet<String>,
    /// Whether it calls `last_insert_rowid()`, even through a view or a trigger.
    pub reads_last_rowid: bool,
    /// The same for `changes()`.
    pub(crate) reads_changes: bool,
    /// The tables of the main database that it uses. One that is only joined by USING may be
    /// missing.
    pub tables: BTreeSet<String>,
    /// Whether it names a temporary object. Triggers do not count.
    pub uses_temporary: bool,
    /// The triggers through which it changes the main database.
    pub(crate) triggers: BTreeSet<String>,
    /// Whether it fires any trigger, or uses a view.
    pub(crate) has_accessor: bool,
    /// Whether it changes rows or objects in the main database.
    pub(crate) changes_main: bool,
    pub changes_schema: bool,
    /// The database and the table of an ALTER TABLE.
    pub(crate) altered: Option<(String, String)>,
    /// Whether it is `PRAGMA database_list`.
    pub(crate) lists_files: bool,
}

/// One way in which a statement reads or changes a table of the main database.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TableUse {
    pub(crate) table: String,
    /// The authorizer's code, such as `SQLITE_READ`.
    pub(crate) code: c_int,
    /// A rowid is called `ROWID`, unless it is the INTEGER PRIMARY KEY.
    pub(crate) column: String,
    /// The trigger or view that it comes from.
    pub(crate) accessor: Option<String>,
}

impl TableUse {
    pub(crate) fn of(action: &Action<'_>) -> Option<TableUse> {
        let is_table = action.changes_rows() || action.code == ffi::SQLITE_READ;
        (is_table && action.database == "main").then(|| TableUse {
            table: action.first.to_owned(),
            code: action.code,
            column: action.second.unwrap_or_default().to_owned(),
            accessor: action.accessor.map(str::to_owned),
        })
    }
}

impl Access {
    /// Whether it may write anything but temporary objects.
    pub fn writes_main(&self) -> bool {
        !self.is_read_only && self.control.is_none() && (self.changes_main || !self.uses_temporary)
    }

    pub(crate) fn note(&mut self, action: &Action<'_>) {
        let name = || action.second.unwrap_or_default().to_ascii_lowercase();
        match (action.code, action.first) {
            (ffi::SQLITE_TRANSACTION, "BEGIN") => self.control = Some(Control::Begin),
            (ffi::SQLITE_TRANSACTION, "COMMIT") => self.control = Some(Control::Commit),
            (ffi::SQLITE_TRANSACTION, _) => self.control = Some(Control::Rollback),
            (ffi::SQLITE_SAVEPOINT, "BEGIN") => self.control = Some(Control::Savepoint(name())),
            (ffi::SQLITE_SAVEPOINT, "RELEASE") => self.control = Some(Control::Release(name())),
            (ffi::SQLITE_SAVEPOINT, _) => self.control = Some(Control::RollbackTo(name())),
            (ffi::SQLITE_PRAGMA, pragma) => {
                self.lists_files |= pragma.eq_ignore_ascii_case("database_list");
            }
            (ffi::SQLITE_ATTACH | ffi::SQLITE_DETACH, _) => self.attaches = true,
            (ffi::SQLITE_FUNCTION, _) => {
                self.reads_last_rowid |= action.second == Some("last_insert_rowid");
                self.reads_changes |= action.second == Some("changes");
            }
            (ffi::SQLITE_ALTER_TABLE, database) => self.altered = Some((database.into(), name())),
            _ => {}
        }
        self.has_accessor |= action.accessor.is_some();
        self.uses_temporary |= action.is_temporary() && action.accessor.is_none();
        if action.database == "main" && action.changes_rows() {
            self.changes_main = true;
            self.triggers.extend(action.accessor.map(str::to_owned));
            self.changes_schema |= action.first == "sqlite_master";
        }
        let is_table = action.changes_rows() || action.code == ffi::SQLITE_READ;
        if is_table && !is_one_of(action.database, &["", "main", "temp"]) {
            self.names_attached = true;
            self.changes_attached |= action.changes_rows();
        } else if is_table && action.database != "temp" && !self.other_tables.contains(action.first)
        {
            self.other_tables.insert(action.first.to_owned());
        }
        if is_table
            && action.database != "temp"
            && !starts_with(action.first, "sqlite_")
            && !self.tables.contains(action.first)
        {
            self.tables.insert(action.first.to_owned());
        }
    }
}
