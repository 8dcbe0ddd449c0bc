//! The content hash: equal on two databases if and only if their logical content is.

use rusqlite::types::ValueRef;
use rusqlite::{Connection, OptionalExtension};
use sha2::{Digest, Sha256};

use crate::runtime::error;
use crate::runtime::internal::INTERNAL_PREFIX;
use crate::sql::quote;

/// A version prefix, so that hashes of different formats never match.
const FORMAT: &[u8] = b"quorumlite content 1";

/// Tags that make the encoding unambiguous.
mod tag {
    pub(crate) const NULL: u8 = 0;
    pub(crate) const INTEGER: u8 = 1;
    pub(crate) const REAL: u8 = 2;
    pub(crate) const TEXT: u8 = 3;
    pub(crate) const BLOB: u8 = 4;
    pub(crate) const TABLE: u8 = 16;
    pub(crate) const ROW: u8 = 17;
    pub(crate) const END: u8 = 18;
}

/// The SHA-256 of the content (64 hexadecimal digits) and its applied index, or 0 if there is none.
/// Uses one read transaction on `conn`, which must have none open.
///
/// The hash covers `sqlite_schema` without root pages, `user_version`, `application_id`, the
/// encoding, and all rows with their visible rowids, including SQLite's tables and shadow tables.
/// It also covers change feeds, but not our other internal tables, virtual generated columns or the
/// page layout.
///
/// # Errors
/// SQLite's errors; `SQLITE_INTERRUPT` if the connection's deadline passed.
pub(crate) fn content_hash(conn: &Connection) -> quorumlite_base::error::Result<(String, u64)> {
    content_hash_from(conn, || {})
}

/// As [`content_hash`]; calls `begun` once the snapshot is taken.
pub(crate) fn content_hash_from(
    conn: &Connection,
    begun: impl FnOnce(),
) -> quorumlite_base::error::Result<(String, u64)> {
    hash_all(conn, begun).map_err(error::internal)
}

fn hash_all(conn: &Connection, begun: impl FnOnce()) -> rusqlite::Result<(String, u64)> {
    let transaction = conn.unchecked_transaction()?;
    let mut hash = Sha256::new();
    hash.update(FORMAT);
    let index = applied_index(&transaction)?;
    begun();
    for pragma in ["PRAGMA user_version", "PRAGMA application_id", "PRAGMA encoding"] {
        hash_rows(&transaction, pragma, &mut hash)?;
    }
    let schema = format!(
        "SELECT type, name, tbl_name, sql FROM sqlite_schema \
         WHERE NOT {} ORDER BY type, name, tbl_name",
        is_internal("tbl_name")
    );
    hash_rows(&transaction, &schema, &mut hash)?;
    for table in tables(&transaction)? {
        hash.update([tag::TABLE]);
        hash_bytes(&mut hash, tag::TEXT, table.name.as_bytes());
        for select in table.selects(&transaction)? {
            hash_rows(&transaction, &select, &mut hash)?;
        }
    }
    hash_feeds(&transaction, &mut hash)?;
    transaction.rollback()?;
    Ok((hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect(), index))
}

/// Adds nothing if there is no feed.
fn hash_feeds(conn: &Connection, hash: &mut Sha256) -> rusqlite::Result<()> {
    let feeds = "SELECT * FROM _quorumlite_feeds ORDER BY slot";
    let has_table = "SELECT 1 FROM sqlite_schema WHERE name = '_quorumlite_feeds'";
    if conn.prepare(has_table)?.exists([])? && conn.prepare(feeds)?.exists([])? {
        hash_rows(conn, feeds, hash)?;
        hash_rows(conn, "SELECT * FROM _quorumlite_changes ORDER BY id", hash)?;
    }
    Ok(())
}

fn applied_index(conn: &Connection) -> rusqlite::Result<u64> {
    let exists: Option<i64> = conn
        .query_row("SELECT 1 FROM sqlite_schema WHERE name = '_quorumlite_meta'", [], |row| {
            row.get(0)
        })
        .optional()?;
    if exists.is_none() {
        return Ok(0);
    }
    // The deduplication table may hold a newer index than the meta table.
    let index: Option<i64> = conn.query_row(
        "SELECT max(index_) FROM (SELECT value AS index_ FROM _quorumlite_meta \
         WHERE key = 'applied_index' UNION ALL SELECT max(log_index) FROM _quorumlite_recent)",
        [],
        |row| row.get(0),
    )?;
    Ok(index.map_or(0, i64::cast_unsigned))
}

/// An SQL condition that is true if `column` names an internal object.
fn is_internal(column: &str) -> String {
    format!("(lower(substr({column}, 1, {})) = '{INTERNAL_PREFIX}')", INTERNAL_PREFIX.len())
}

/// The column limit of a result (<https://www.sqlite.org/limits.html>).
const MAX_COLUMNS: usize = 2000;

struct Table {
    name: String,
}

/// Avoids `pragma_table_list`, which compiles every view.
fn tables(conn: &Connection) -> rusqlite::Result<Vec<Table>> {
    let sql = format!(
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 AND NOT {} \
         ORDER BY name",
        is_internal("name")
    );
    let mut statement = conn.prepare(&sql)?;
    let rows = statement.query_map([], |row| Ok(Table { name: row.get(0)? }))?;
    rows.collect()
}

impl Table {
    /// A SELECT of all stored columns in key order; two if the rowid exceeds the column limit.
    fn selects(&self, conn: &Connection) -> rusqlite::Result<Vec<String>> {
        let mut statement =
            conn.prepare("SELECT name, hidden FROM pragma_table_xinfo(?) ORDER BY cid")?;
        let columns = statement
            .query_map([&self.name], |row| Ok((row.get(0)?, row.get(1)?)))?
            .collect::<rusqlite::Result<Vec<(String, i64)>>>()?;
        let rowid = rowid_name(conn, &self.name, columns.iter().map(|(name, _)| &**name));
        // 0: ordinary, 3: generated and stored.
        let stored = columns
            .iter()
            .filter(|(_, hidden)| [0, 3].contains(hidden))
            .map(|(name, _)| quote(name));
        let list: Vec<String> = rowid.map(str::to_string).into_iter().chain(stored).collect();
        // NOT INDEXED gives rowid or primary key order, even if the rowid has no usable name.
        let order = match rowid {
            Some(name) => format!(" ORDER BY {name}"),
            None => String::new(),
        };
        let select = |columns: &[String]| {
            let (columns, name) = (columns.join(", "), quote(&self.name));
            format!("SELECT {columns} FROM main.{name} NOT INDEXED{order}")
        };
        Ok(list.chunks(MAX_COLUMNS).map(select).collect())
    }
}

/// A rowid alias that `columns` do not shadow. `None` for WITHOUT ROWID tables.
pub(crate) fn rowid_name<'a>(
    conn: &Connection,
    table: &str,
    columns: impl Iterator<Item = &'a str> + Clone,
) -> Option<&'static str> {
    ["rowid", "_rowid_", "oid"].into_iter().find(|name| {
        let sql = format!("SELECT {name} FROM main.{}", quote(table));
        !columns.clone().any(|column| column.eq_ignore_ascii_case(name))
            && conn.prepare(&sql).is_ok()
    })
}

fn hash_rows(conn: &Connection, sql: &str, hash: &mut Sha256) -> rusqlite::Result<()> {
    let mut statement = conn.prepare(sql)?;
    let columns = statement.column_count();
    let mut rows = statement.raw_query();
    while let Some(row) = rows.next()? {
        hash.update([tag::ROW]);
        for column in 0..columns {
            match row.get_ref(column)? {
                ValueRef::Null => hash.update([tag::NULL]),
                ValueRef::Integer(v) => hash_fixed(hash, tag::INTEGER, v.to_le_bytes()),
                ValueRef::Real(v) => hash_fixed(hash, tag::REAL, v.to_bits().to_le_bytes()),
                ValueRef::Text(v) => hash_bytes(hash, tag::TEXT, v),
                ValueRef::Blob(v) => hash_bytes(hash, tag::BLOB, v),
            }
        }
    }
    hash.update([tag::END]);
    Ok(())
}

fn hash_fixed(hash: &mut Sha256, tag: u8, bytes: [u8; 8]) {
    hash.update([tag]);
    hash.update(bytes);
}

fn hash_bytes(hash: &mut Sha256, tag: u8, bytes: &[u8]) {
    hash_fixed(hash, tag, (bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}
