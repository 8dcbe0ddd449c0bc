//! [`Layout`]: the columns and keys of a table, as SQLite understands its definition.
//!
//! The definition is not executed. It replaces that of a table in an empty database, and SQLite
//! parses it as it does when it opens a file, which accepts unknown functions and collations.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use rusqlite::Connection;
use rusqlite::types::ValueRef;

use crate::btree::{Cursor, Encoding, damaged};
use crate::row::{Collation, Row, fields, text};
use crate::sql::{after, has, quote, split};

/// The longest definition to parse, in bytes. Some take quadratic time.
const MAX_DEFINITION: usize = 256 << 10;

/// See <https://www.sqlite.org/datatype3.html#type_affinity>.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Affinity {
    Blob,
    Text,
    /// INTEGER too, which stores the same values.
    Numeric,
    Real,
}

pub(crate) struct Column {
    pub affinity: Affinity,
    pub collation: Collation,
    /// The value in rows that are older than the column.
    pub default: Value,
    pub is_required: bool,
}

/// A column of an index.
#[derive(Clone, Copy)]
pub(crate) struct Term {
    /// `None` for a virtual column.
    pub column: Option<usize>,
    pub collation: Collation,
    is_descending: bool,
}

/// Names are in lower case.
#[derive(Default)]
pub(crate) struct ForeignKey {
    pub parent: String,
    pub from: Vec<String>,
    /// Empty for the parent's primary key.
    pub to: Vec<String>,
}

/// Columns are numbered by their place in a [`Row`], which omits the virtual ones.
#[derive(Default)]
pub(crate) struct Layout {
    pub names: Arc<[String]>,
    pub columns: Vec<Column>,
    /// The column of each name in lower case, or `None` if it is virtual.
    pub places: BTreeMap<String, Option<usize>>,
    /// Empty if none is declared.
    pub primary_key: Vec<Term>,
    /// The UNIQUE constraints.
    pub unique: Vec<Vec<Term>>,
    pub foreign_keys: Vec<ForeignKey>,
    pub has_rowid: bool,
    /// The column that is another name for the rowid.
    pub alias: Option<usize>,
    /// The column of each field of a record.
    stored: Vec<usize>,
}

impl Layout {
    /// `None` if our SQLite does not understand `sql`.
    pub(crate) fn parse(table: &str, sql: &str) -> Option<Layout> {
        (sql.len() <= MAX_DEFINITION).then(|| describe(table, sql).ok()).flatten()
    }

    /// The stored column called `name`, which is in lower case.
    pub(crate) fn place(&self, name: &str) -> Option<usize> {
        *self.places.get(name)?
    }

    /// Whether there is a primary key other than the rowid.
    pub(crate) fn has_key_index(&self) -> bool {
        self.alias.is_none() && !self.primary_key.is_empty()
    }

    pub(crate) fn key_columns(&self) -> impl Iterator<Item = usize> {
        self.primary_key.iter().filter_map(|term| term.column)
    }

    /// The row at `cursor`, or `None` after the last.
    pub(crate) fn row(&self, cursor: &mut Cursor<'_>) -> Result<Option<Row>> {
        let Some(rowid) = cursor.cell.as_ref().map(|cell| cell.rowid) else { return Ok(None) };
        if rowid.is_some() != self.has_rowid {
            return Err(damaged(cursor.page()));
        }
        let mut fields = fields(cursor, self.stored.len())?.into_iter();
        let mut values = vec![Value::Null; self.columns.len()];
        for &place in &self.stored {
            let column = &self.columns[place];
            values[place] = match fields.next() {
                _ if self.alias == Some(place) => rowid.into(),
                Some(Value::Integer(whole)) if column.affinity == Affinity::Real => {
                    Value::Real(whole as f64)
                }
                field => field.unwrap_or_else(|| column.default.clone()),
            };
        }
        Ok(Some(Row { rowid, values }))
    }

    /// The order of the rows of a WITHOUT ROWID table, unless its key has an unknown collation.
    pub(crate) fn compare(&self, a: &Row, b: &Row, encoding: Encoding) -> Ordering {
        let mut orders = self.primary_key.iter().filter_map(|term| {
            let (a, b) = if term.is_descending { (b, a) } else { (a, b) };
            Some(term.collation.compare(&a.values[term.column?], &b.values[term.column?], encoding))
        });
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

fn describe(table: &str, sql: &str) -> rusqlite::Result<Layout> {
    let has_rowid = !has(split(after(sql, "("), ",").1, "WITHOUT");
    let conn = Connection::open_in_memory()?;
    conn.collation_needed(|conn, name| conn.create_collation(name, |a, b| a.cmp(b)))?;
    // The row has a single field, so reading it gives the defaults of all other columns.
    conn.execute_batch(&format!(
        "CREATE TABLE t(k INTEGER PRIMARY KEY) {}; INSERT INTO t VALUES (0); PRAGMA \
         writable_schema = ON",
        if has_rowid { "" } else { "WITHOUT ROWID" }
    ))?;
    conn.execute("UPDATE sqlite_schema SET name = ?1, tbl_name = ?1, sql = ?2", [table, sql])?;
    conn.execute_batch("PRAGMA writable_schema = RESET")?;

    let mut layout = Layout { has_rowid, ..Layout::default() };
    let mut names = Vec::new();
    conn.pragma(None, "table_xinfo", table, |row| {
        let name: String = row.get("name")?;
        let is_stored = row.get::<_, i64>("hidden")? != 2;
        layout.places.insert(name.to_ascii_lowercase(), is_stored.then_some(names.len()));
        if is_stored {
            if row.get("pk")? {
                layout.alias = Some(names.len());
            }
            let collation = conn.column_metadata(None, table, name.as_str())?.1.unwrap_or_default();
            layout.columns.push(Column {
                affinity: affinity(&row.get::<_, String>("type")?.to_ascii_lowercase()),
                collation: Collation::named(&collation.to_string_lossy()),
                default: Value::Null,
                is_required: row.get("notnull")?,
            });
            names.push(name);
        }
        Ok(())
    })?;
    layout.stored = (0..names.len()).collect();
    layout.names = names.into();

    // The other indexes have no pages here, so the query for the defaults must not use them.
    let mut access = "NOT INDEXED".to_owned();
    conn.pragma(None, "index_list", table, |row| {
        let index = row.get::<_, String>("name")?;
        let mut terms = Vec::new();
        let mut stored = Vec::new();
        conn.pragma(None, "index_xinfo", &index, |row| {
            let name: Option<String> = row.get("name")?;
            let column = name.and_then(|name| layout.place(&name.to_ascii_lowercase()));
            stored.extend(column);
            if row.get("key")? {
                let collation = Collation::named(&row.get::<_, String>("coll")?);
                terms.push(Term { column, collation, is_descending: row.get("desc")? });
            }
            Ok(())
        })?;
        if row.get::<_, String>("origin")? != "pk" {
            layout.unique.push(terms);
            return Ok(());
        }
        // A primary key is the rowid only if it has no index.
        layout.primary_key = terms;
        layout.alias = None;
        if !has_rowid {
            layout.stored = stored;
            access = format!("INDEXED BY {}", quote(&index));
        }
        Ok(())
    })?;
    if let column @ Some(_) = layout.alias {
        layout.primary_key =
            vec![Term { column, collation: Collation::Binary, is_descending: false }];
    }

    let mut foreign_keys = BTreeMap::<i64, ForeignKey>::new();
    conn.pragma(None, "foreign_key_list", table, |row| {
        let name = |field| row.get(field).map(|n: Option<String>| Some(n?.to_ascii_lowercase()));
        let key = foreign_keys.entry(row.get("id")?).or_default();
        key.parent = name("table")?.unwrap_or_default();
        key.from.extend(name("from")?);
        key.to.extend(name("to")?);
        Ok(())
    })?;
    layout.foreign_keys = foreign_keys.into_values().collect();

    let list = layout.names.iter().map(|name| quote(name)).collect::<Vec<_>>().join(", ");
    conn.query_row(&format!("SELECT {list} FROM {} {access}", quote(table)), [], |row| {
        for (place, column) in layout.columns.iter_mut().enumerate() {
            column.default = match row.get_ref(place)? {
                ValueRef::Null => Value::Null,
                ValueRef::Integer(integer) => integer.into(),
                ValueRef::Real(real) => real.into(),
                ValueRef::Text(bytes) => text(bytes, Encoding::Utf8),
                ValueRef::Blob(bytes) => bytes.into(),
            };
        }
        Ok(())
    })?;
    Ok(layout)
}

fn affinity(declared: &str) -> Affinity {
    let has = |words: &[&str]| words.iter().any(|word| declared.contains(word));
    match declared {
        _ if has(&["int"]) => Affinity::Numeric,
        _ if has(&["char", "clob", "text"]) => Affinity::Text,
        _ if has(&["blob"]) || declared.is_empty() => Affinity::Blob,
        _ if has(&["real", "floa", "doub"]) => Affinity::Real,
        _ => Affinity::Numeric,
    }
}
