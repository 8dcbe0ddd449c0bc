//! [`TableKeys`]: what identifies the rows of a table (<https://www.sqlite.org/rowidtable.html>).

use quorumlite_base::error::Result;
use quorumlite_base::params;
use quorumlite_base::statement::{Params, Rows};
use quorumlite_sqlite::{Connection, Limits, has_keyword};

const KIND: &str = "SELECT wr FROM pragma_table_list(?) WHERE schema = 'main' AND type = 'table'";
const PRIMARY_KEY: &str = "SELECT lower(name) FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk";
const UNIQUE_INDEXES: &str =
    "SELECT name, origin = 'pk' FROM pragma_index_list(?) WHERE \"unique\"";
const INDEX_COLUMNS: &str = "SELECT lower(name) FROM pragma_index_info(?) WHERE name NOT NULL";
const CHILDREN: &str = "SELECT lower(t.name) FROM sqlite_schema t, pragma_foreign_key_list(t.name) k \
                        WHERE t.rootpage AND t.type = 'table' AND k.\"table\" = ? COLLATE NOCASE";
const DEFINITION: &str =
    "SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE";

/// The part that the rowid plays in a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rowid {
    /// It is the `INTEGER PRIMARY KEY`.
    Key,
    /// It is the `INTEGER PRIMARY KEY` of an append-only table, and a placeholder in pending rows.
    AppendOnly,
    /// The table has no primary key.
    Implicit,
    /// The table has another primary key.
    Hidden,
    /// The table is `WITHOUT ROWID`.
    Absent,
}

pub(super) struct TableKeys {
    pub(super) rowid: Rowid,
    /// The columns, in lower case.
    pub(super) primary_key: Vec<String>,
    /// The columns of each unique index, including that of a primary key.
    pub(super) unique: Vec<Vec<String>>,
    /// The tables with a foreign key to it, in lower case.
    pub(super) children: Vec<String>,
    /// A plain INSERT may replace a row, because of `ON CONFLICT REPLACE`.
    pub(super) replaces: bool,
}

impl TableKeys {
    /// Returns `None` for anything but an ordinary table.
    pub(super) fn read(connection: &mut Connection, table: &str) -> Result<Option<TableKeys>> {
        let kind = query(connection, KIND, &params![table])?;
        let Some(kind) = kind.get(0) else { return Ok(None) };
        let mut unique = Vec::new();
        let mut has_key_index = false;
        for index in query(connection, UNIQUE_INDEXES, &params![table])?.iter() {
            has_key_index |= index[1].as_i64() == Some(1);
            unique.push(names(query(connection, INDEX_COLUMNS, &params![index[0].clone()])?));
        }
        unique.retain(|columns| !columns.is_empty());
        let primary_key = names(query(connection, PRIMARY_KEY, &params![table])?);
        let rowid = match (kind[0].as_i64() == Some(1), has_key_index) {
            (true, _) => Rowid::Absent,
            (false, true) => Rowid::Hidden,
            (false, false) if primary_key.is_empty() => Rowid::Implicit,
            (false, false) if connection.is_append_only(table)? => Rowid::AppendOnly,
            (false, false) => Rowid::Key,
        };
        let definition = names(query(connection, DEFINITION, &params![table])?);
        Ok(Some(TableKeys {
            rowid,
            primary_key,
            unique,
            children: names(query(connection, CHILDREN, &params![table])?),
            replaces: definition.iter().any(|sql| has_keyword(sql, "REPLACE")),
        }))
    }
}

/// Runs a query of our own.
pub(super) fn query(connection: &mut Connection, sql: &str, params: &Params) -> Result<Rows> {
    let limits = Limits { is_lossy: true, ..Limits::none() };
    Ok(connection.trusted(|connection| connection.execute(sql, params, &limits))?.rows)
}

fn names(rows: Rows) -> Vec<String> {
    rows.iter().filter_map(|row| row[0].as_str().map(String::from)).collect()
}
