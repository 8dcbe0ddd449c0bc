//! What the rules of offline writes need to know about the main database.

use quorumlite_base::error::Result;
use rusqlite::Row;

use crate::authorizer::APPEND_ONLY_TABLE;
use crate::connection::{Connection, Limits};
use crate::error::convert;
use crate::row_changes::Column;
use crate::row_changes::triggers::{ForeignKey, KeyColumn, UniqueKey};
use crate::sql::tokens;

/// Any other primary key has an index.
const INTEGER_KEY: &str = "SELECT c.name FROM pragma_table_list(?1) t, pragma_table_info(?1, 'main') c \
    WHERE t.schema = 'main' AND t.type = 'table' AND c.pk \
    AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1, 'main') WHERE origin = 'pk')";
const DEFINITION: &str =
    "SELECT sql FROM main.sqlite_schema WHERE type = ? AND name = ? COLLATE NOCASE";
const KIND: &str = "SELECT type, wr FROM pragma_table_list(?) WHERE schema = 'main'";
/// This PRAGMA leaves out generated columns.
const COLUMNS: &str = "SELECT name, pk > 0 FROM pragma_table_info(?, 'main')";
/// A foreign key that names no column of its parent means the primary key.
const FOREIGN_KEYS: &str = "SELECT k.id, k.\"table\", k.\"from\", \
    (SELECT name FROM pragma_table_xinfo(k.\"table\", 'main') \
    WHERE iif(k.\"to\" IS NULL, pk = k.seq + 1, name = k.\"to\" COLLATE NOCASE)), \
    k.on_update, k.on_delete FROM pragma_foreign_key_list(?, 'main') k ORDER BY k.id";
/// The column of an expression has no name.
const UNIQUE_KEYS: &str = "SELECT l.seq, iif(l.partial, NULL, i.name), i.coll, \
    (SELECT dflt_value FROM pragma_table_info(?1, 'main') WHERE name = i.name AND \"notnull\") \
    FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') i \
    WHERE l.\"unique\" AND i.key ORDER BY l.seq";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TableKind {
    Rowid,
    WithoutRowid,
    Virtual,
    /// A view, a shadow table, or nothing.
    Other,
}

impl Connection {
    /// Whether an insert into `table` leaves a `last_insert_rowid()` that identifies nothing for the
    /// application, because the table is append-only or has another primary key. `None` if the
    /// insert leaves that as it is.
    pub fn hides_rowid(&mut self, table: &str) -> Result<Option<bool>> {
        Ok(match self.table_kind(table)? {
            TableKind::WithoutRowid => None,
            TableKind::Virtual | TableKind::Other => Some(false),
            TableKind::Rowid if self.integer_key(table)?.is_some() => {
                Some(self.append_only_key(table)?.is_some())
            }
            TableKind::Rowid => Some(self.stored_columns(table)?.iter().any(|it| it.is_key)),
        })
    }

    /// The INTEGER PRIMARY KEY of `table`, if the application has declared that append-only.
    pub(crate) fn append_only_key(&mut self, table: &str) -> Result<Option<String>> {
        let declared = self.declared_names(APPEND_ONLY_TABLE)?;
        if !declared.iter().any(|name| name.eq_ignore_ascii_case(table)) {
            return Ok(None);
        }
        self.integer_key(table)
    }

    /// The column `name` of one of the tables in which an application declares something.
    pub(crate) fn declared_names(&mut self, table: &str) -> Result<Vec<String>> {
        if self.definition("table", table)?.is_none() {
            return Ok(Vec::new());
        }
        let rows = self.run(&format!("SELECT name FROM main.{table}"), &Limits::none())?;
        Ok(rows.iter().filter_map(|row| row[0].as_str().map(String::from)).collect())
    }

    /// The INTEGER PRIMARY KEY of `table`, if it is an ordinary table that has one.
    pub(crate) fn integer_key(&mut self, table: &str) -> Result<Option<String>> {
        Ok(self.find_texts(INTEGER_KEY, [table])?.pop())
    }

    /// The CREATE statement of the object `name`, if that is of this `kind`.
    pub(crate) fn definition(&mut self, kind: &str, name: &str) -> Result<Option<String>> {
        Ok(self.find_texts(DEFINITION, [kind, name])?.pop())
    }

    pub(crate) fn table_kind(&mut self, table: &str) -> Result<TableKind> {
        let kind = |row: &Row<'_>| {
            Ok(match (row.get::<_, String>(0)?.as_str(), row.get(1)?) {
                ("table", false) => TableKind::Rowid,
                ("table", true) => TableKind::WithoutRowid,
                ("virtual", _) => TableKind::Virtual,
                _ => TableKind::Other,
            })
        };
        Ok(self.find(KIND, [table], kind)?.pop().unwrap_or(TableKind::Other))
    }

    /// The columns of `table` that are not generated. Those of its primary key are marked.
    pub(crate) fn stored_columns(&mut self, table: &str) -> Result<Vec<Column>> {
        self.find(COLUMNS, [table], |row| {
            Ok(Column { name: row.get(0)?, is_key: row.get(1)?, ..Column::default() })
        })
    }

    /// The foreign keys of `table` whose parents have their columns.
    pub(crate) fn foreign_keys(&mut self, table: &str) -> Result<Vec<ForeignKey>> {
        type Part = (i64, String, String, Option<String>, String, String);
        let parts: Vec<Part> = self.find(FOREIGN_KEYS, [table], |row| row.try_into())?;
        let foreign_key = |parts: &[Part]| {
            let columns =
                parts.iter().map(|(_, _, own, its, ..)| Some((own.clone(), its.clone()?)));
            let (_, parent, _, _, on_update, on_delete) = parts[0].clone();
            Some(ForeignKey {
                parent,
                columns: columns.collect::<Option<_>>()?,
                on_update,
                on_delete,
            })
        };
        Ok(parts.chunk_by(|earlier, later| earlier.0 == later.0).filter_map(foreign_key).collect())
    }

    /// The unique keys of `table`, or `None` if one is partial, has an expression, or has a default
    /// that is only a word. SQLite would take that for a column anywhere else.
    pub(crate) fn unique_keys(&mut self, table: &str) -> Result<Option<Vec<UniqueKey>>> {
        type Part = (i64, Option<String>, String, Option<String>);
        let mut parts: Vec<Part> = self.find(UNIQUE_KEYS, [table], |row| row.try_into())?;
        parts.extend(self.integer_key(table)?.map(|key| (-1, Some(key), "BINARY".into(), None)));
        let is_word = |sql: &String| {
            tokens(sql).count() == 1
                && !sql.starts_with(|it: char| it == '\'' || it.is_ascii_digit())
        };
        let column = |part: &Part| {
            let (_, name, collation, default) = part.clone();
            let name = name.filter(|_| !default.as_ref().is_some_and(is_word))?;
            Some(KeyColumn { name, collation, default })
        };
        let keys = parts.chunk_by(|earlier, later| earlier.0 == later.0);
        Ok(keys.map(|parts| parts.iter().map(column).collect()).collect())
    }

    /// The first column of a query of our own.
    pub(crate) fn find_texts(
        &mut self,
        sql: &str,
        params: impl rusqlite::Params,
    ) -> Result<Vec<String>> {
        self.find(sql, params, |row| row.get(0))
    }

    fn find<T>(
        &mut self,
        sql: &str,
        params: impl rusqlite::Params,
        convert_row: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>> {
        self.with_sqlite(&Limits::none(), |sqlite| {
            let mut query = sqlite.prepare_cached(sql).map_err(convert)?;
            query.query_map(params, convert_row).and_then(Iterator::collect).map_err(convert)
        })
    }
}
