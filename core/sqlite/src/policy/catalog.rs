//! Hides the internal tables from schema queries.
//!
//! Tools list, compare and drop whatever `sqlite_schema` and `table_list` show. SQLite's own tables
//! cannot be overridden, so queries are rewritten to use virtual tables with the same columns,
//! rowids and name length. The text of user views is not rewritten.

use std::borrow::Cow;
use std::ffi::{CStr, c_int};

use rusqlite::types::Value;
use rusqlite::vtab::{
    Context, Filters, IndexConstraintOp, IndexInfo, Module, VTab, VTabConnection, VTabCursor,
};
use rusqlite::{Connection, Result, ffi};

use crate::runtime::internal::INTERNAL_PREFIX;
use crate::runtime::memory;
use crate::sql;
use crate::sql::{after_blanks, first_keyword, is_name, offset_in, quote};

/// SQLite's schema tables and their replacements.
const NAMES: [(&str, &str); 2] =
    [("sqlite_schema", "_quorumlite\u{a7}"), ("sqlite_master", "_quorumlite\u{b6}")];
const SCHEMA_COLUMNS: &CStr =
    c"CREATE TABLE x(type TEXT, name TEXT, tbl_name TEXT, rootpage INT, sql TEXT)";
const LIST_COLUMNS: &CStr = c"CREATE TABLE x(schema, name, type, ncol, wr, strict, arg HIDDEN)";
/// The index of the column `arg`.
const LIST_ARGUMENT: c_int = 6;
const DATABASE_COLUMNS: &CStr = c"CREATE TABLE x(seq, name, file)";
const MODE_COLUMNS: &CStr = c"CREATE TABLE x(journal_mode, schema HIDDEN)";

/// The pragmas that the replacement tables answer.
const PRAGMAS: [(&str, &str); 3] = [
    ("table_list", "SELECT * FROM pragma_table_list"),
    ("database_list", "SELECT * FROM pragma_database_list"),
    ("journal_mode", "SELECT * FROM pragma_journal_mode"),
];

/// Registers the replacement tables on a new connection.
pub(crate) fn install(conn: &Connection, in_memory: bool) -> Result<()> {
    const MODULE: &Module<Catalog> = &Module::eponymous_only_module();
    for (_, ours) in NAMES {
        conn.create_module(ours, MODULE, Some(Kind::Schema))?;
    }
    conn.create_module(c"pragma_table_list", MODULE, Some(Kind::TableList))?;
    conn.create_module(c"pragma_database_list", MODULE, Some(Kind::DatabaseList))?;
    conn.create_module(c"pragma_journal_mode", MODULE, Some(Kind::JournalMode { in_memory }))
}

/// The journal mode that SQLite reports for an in-memory or on-disk database.
pub fn journal_mode(in_memory: bool) -> &'static str {
    if in_memory { "memory" } else { "wal" }
}

/// The text that a query runs in place of `sql`.
pub(crate) fn rewrite(sql: &str) -> Cow<'_, str> {
    let rest = after_blanks(sql);
    let keyword = first_keyword(rest);
    if keyword.eq_ignore_ascii_case("PRAGMA") {
        return Cow::Borrowed(pragma_replacement(&rest[keyword.len()..]).unwrap_or(sql));
    }
    if !may_name_schema(sql.as_bytes()) {
        return Cow::Borrowed(sql);
    }
    let mut text = String::with_capacity(sql.len());
    let mut copied = 0;
    let mut before = ["", ""];
    for token in sql::tokens(sql) {
        let found = NAMES.iter().find(|(theirs, _)| is_name(token, theirs));
        let of_temporary = before[1] == "." && is_name(before[0], "temp");
        if let Some((_, ours)) = found
            && !of_temporary
        {
            // Quotes stay, and both names have the same length.
            let at = offset_in(sql, token) + (token.len() - ours.len()) / 2;
            text += &sql[copied..at];
            text += ours;
            copied = at + ours.len();
        }
        before = [before[1], token];
    }
    text += &sql[copied..];
    Cow::Owned(text)
}

/// Rewrites `sql` for a transaction. Write connections have no replacement tables, so a CTE filters
/// out the internal rows. Root pages differ between nodes and read as 0.
pub(crate) fn rewrite_in_transaction(sql: &str) -> Cow<'_, str> {
    let keyword = first_keyword(sql);
    let is_keyword = |word: &str| keyword.eq_ignore_ascii_case(word);
    if !may_name_schema(sql.as_bytes()) || !(is_keyword("SELECT") || is_keyword("WITH")) {
        return Cow::Borrowed(sql);
    }
    let mut text = String::with_capacity(sql.len());
    let mut named = [false; 2];
    let mut copied = 0;
    let mut before = ["", ""];
    for token in sql::tokens(sql) {
        let found = NAMES.iter().position(|(theirs, _)| is_name(token, theirs));
        let schema = if before[1] == "." { before[0] } else { "" };
        if let Some(found) = found
            && !is_name(schema, "temp")
        {
            named[found] = true;
            // Drop the qualifier, so that the name refers to the CTE.
            if is_name(schema, "main") {
                text += &sql[copied..offset_in(sql, before[0])];
                copied = offset_in(sql, token);
            }
        }
        before = [before[1], token];
    }
    text += &sql[copied..];
    // A CTE has no implicit rowid.
    let asks = |name: &str| sql::tokens(sql).any(|t| is_name(t, name));
    let rowid = if ["rowid", "oid", "_rowid_"].into_iter().any(asks) { ", rowid" } else { "" };
    let expressions: Vec<String> = (NAMES.iter().zip(named).filter(|(_, named)| *named))
        .map(|((name, _), _)| {
            format!(
                "{name}(type, name, tbl_name, rootpage, sql{rowid}) AS (SELECT type, name, tbl_name, 0, sql{rowid} \
                 FROM main.{name} WHERE tbl_name NOT GLOB '{INTERNAL_PREFIX}*')"
            )
        })
        .collect();
    let expressions = expressions.join(", ");
    if expressions.is_empty() {
        return Cow::Borrowed(sql);
    }
    if is_keyword("SELECT") {
        return Cow::Owned(format!("WITH {expressions} {text}"));
    }
    let with = text.len() - after_blanks(&text).len() + keyword.len();
    let (with, rest) = text.split_at(with);
    let recursive = first_keyword(rest);
    if recursive.eq_ignore_ascii_case("RECURSIVE") {
        let rest = &after_blanks(rest)[recursive.len()..];
        return Cow::Owned(format!("{with} {recursive} {expressions}, {rest}"));
    }
    Cow::Owned(format!("{with} {expressions}, {rest}"))
}

/// Restores the original table names in a column name or message.
pub(crate) fn restored(text: &str) -> Option<String> {
    // The first byte of the non-ASCII suffix of both replacement names.
    let may_be = memchr::memchr(0xc2, text.as_bytes()).is_some();
    if !may_be || !NAMES.iter().any(|(_, ours)| text.contains(ours)) {
        return None;
    }
    let restored = NAMES.iter().fold(text.to_string(), |t, (theirs, ours)| t.replace(ours, theirs));
    Some(restored)
}

/// Whether the text contains a schema table's name, ignoring case.
fn may_name_schema(sql: &[u8]) -> bool {
    memchr::memchr_iter(b'_', sql).any(|at| {
        let word = at.checked_sub("sqlite".len()).and_then(|begin| sql.get(begin..at + 7));
        word.is_some_and(|word| {
            NAMES.iter().any(|(theirs, _)| word.eq_ignore_ascii_case(theirs.as_bytes()))
        })
    })
}

/// The replacement query, if `rest` (the text after PRAGMA) reads one of [`PRAGMAS`].
fn pragma_replacement(rest: &str) -> Option<&'static str> {
    let mut tokens = sql::tokens(rest).filter(|token| *token != ";");
    let mut name = tokens.next()?;
    if is_name(name, "main") {
        name = tokens.next().filter(|token| *token == ".").and_then(|_| tokens.next())?;
    }
    let (_, query) = PRAGMAS.iter().find(|(of, _)| is_name(name, of))?;
    tokens.next().is_none().then_some(query)
}

fn is_internal(name: &Value) -> bool {
    let Value::Text(name) = name else { return false };
    let start = name.as_bytes().get(..INTERNAL_PREFIX.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(INTERNAL_PREFIX.as_bytes()))
}

/// The rows of `sql`, run on the connection that a virtual table belongs to.
fn rows(db: *mut ffi::sqlite3, sql: &str, shown: fn(&[Value]) -> bool) -> Result<Vec<Vec<Value>>> {
    // SAFETY: a connection outlives its virtual tables, whose methods run on its thread. This
    // borrowed handle does not close it.
    let conn = unsafe { Connection::from_handle(db) }?;
    let mut statement = conn.prepare(sql)?;
    let width = statement.column_count();
    let mut found = statement.query([])?;
    let mut rows = Vec::new();
    while let Some(row) = found.next()? {
        let row = (0..width).map(|i| row.get(i)).collect::<Result<Vec<Value>>>()?;
        if shown(&row) {
            rows.push(row);
        }
    }
    Ok(rows)
}

#[derive(Clone, Copy)]
enum Kind {
    Schema,
    TableList,
    /// Omits the file's path, since only the node may open the file.
    DatabaseList,
    JournalMode {
        in_memory: bool,
    },
}

#[repr(C)]
struct Catalog {
    /// SQLite requires this field to be first.
    base: ffi::sqlite3_vtab,
    db: *mut ffi::sqlite3,
    kind: Kind,
}

// SAFETY: the pointers belong to the connection that owns this table, and move between threads with it.
unsafe impl Send for Catalog {}

// SAFETY: the struct is `repr(C)` and starts with SQLite's base struct.
unsafe impl VTab for Catalog {
    type Aux = Kind;
    type Cursor<'a> = CatalogCursor;

    fn connect(
        db: &mut VTabConnection,
        kind: Option<&Kind>,
        _: &str,
        _: &str,
        _: &str,
        _: &[&str],
    ) -> Result<(Cow<'static, CStr>, Self)> {
        let kind = kind.copied().unwrap_or(Kind::Schema);
        let columns = match kind {
            Kind::Schema => SCHEMA_COLUMNS,
            Kind::TableList => LIST_COLUMNS,
            Kind::DatabaseList => DATABASE_COLUMNS,
            Kind::JournalMode { .. } => MODE_COLUMNS,
        };
        // SAFETY: used by the cursors of this table only, on the thread of the connection.
        let db = unsafe { db.handle() };
        let catalog = Catalog { base: ffi::sqlite3_vtab::default(), db, kind };
        Ok((Cow::Borrowed(columns), catalog))
    }

    /// The argument of `table_list` is a constraint on its hidden column, and must be usable.
    fn best_index(&self, info: &mut IndexInfo) -> Result<bool> {
        let mut argument = None;
        for (i, constraint) in info.constraints().enumerate() {
            let is_argument = constraint.column() == LIST_ARGUMENT
                && constraint.operator() == IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_EQ;
            if is_argument && !constraint.is_usable() {
                return Ok(false);
            }
            if is_argument && argument.is_none() {
                argument = Some(i);
            }
        }
        if let Some(i) = argument {
            let mut usage = info.constraint_usage(i);
            usage.set_argv_index(1);
            usage.set_omit(true);
        }
        info.set_estimated_cost(if argument.is_some() { 10.0 } else { 1000.0 });
        Ok(true)
    }

    fn open(&self) -> Result<CatalogCursor> {
        let base = ffi::sqlite3_vtab_cursor::default();
        Ok(CatalogCursor { base, db: self.db, kind: self.kind, rows: Vec::new(), at: 0 })
    }
}

/// A cursor over buffered rows.
#[repr(C)]
struct CatalogCursor {
    /// SQLite requires this field to be first.
    base: ffi::sqlite3_vtab_cursor,
    db: *mut ffi::sqlite3,
    kind: Kind,
    /// Each row ends with its rowid.
    rows: Vec<Vec<Value>>,
    at: usize,
}

impl CatalogCursor {
    fn tables(&self, argument: Option<String>) -> Result<Vec<Vec<Value>>> {
        let mut sql = "PRAGMA table_list".to_string();
        if let Some(name) = &argument {
            if name.contains('\0') {
                // SQL text cannot contain NUL, so no table has this name.
                return Ok(Vec::new());
            }
            sql += &format!("({})", quote(name));
        }
        let mut rows = rows(self.db, &sql, |row| {
            let ours = |name: &Value| NAMES.iter().any(|(_, n)| *name == Value::Text((*n).into()));
            !ours(&row[1]) && !is_internal(&row[1])
        })?;
        for (i, row) in rows.iter_mut().enumerate() {
            row.push(argument.clone().map_or(Value::Null, Value::Text));
            row.push(Value::Integer(i as i64 + 1));
        }
        Ok(rows)
    }
}

// SAFETY: the struct is `repr(C)` and starts with SQLite's base struct.
unsafe impl VTabCursor for CatalogCursor {
    fn filter(&mut self, _: c_int, _: Option<&CStr>, arguments: &Filters<'_>) -> Result<()> {
        let main = || Value::Text("main".to_string());
        self.at = 0;
        self.rows = match self.kind {
            Kind::Schema => rows(
                self.db,
                "SELECT type, name, tbl_name, rootpage, sql, rowid FROM sqlite_schema",
                |row| !is_internal(&row[2]),
            )?,
            Kind::TableList => {
                // Reading a text may allocate for its terminator, and that must not be refused.
                let argument = memory::without_limit(|| {
                    arguments.iter().next().map(|value| value.as_str().unwrap_or("").to_string())
                });
                self.tables(argument)?
            }
            // These rows also end with their rowid.
            Kind::DatabaseList => vec![vec![0.into(), main(), String::new().into(), 1.into()]],
            Kind::JournalMode { in_memory } => {
                vec![vec![journal_mode(in_memory).to_string().into(), main(), 1.into()]]
            }
        };
        Ok(())
    }

    fn next(&mut self) -> Result<()> {
        self.at += 1;
        Ok(())
    }

    fn eof(&self) -> bool {
        self.at >= self.rows.len()
    }

    fn column(&self, context: &mut Context, i: c_int) -> Result<()> {
        let row = self.rows.get(self.at);
        let value = usize::try_from(i).ok().and_then(|i| row?.get(i));
        context.set_result(value.unwrap_or(&Value::Null))
    }

    fn rowid(&self) -> Result<i64> {
        match self.rows.get(self.at).and_then(|row| row.last()) {
            Some(Value::Integer(rowid)) => Ok(*rowid),
            _ => Ok(0),
        }
    }
}
