//! Restricts connections to the built-in virtual table modules and collations, removing those added
//! by `sqlite3_auto_extension()`.

use std::collections::HashSet;
use std::ffi::{CStr, CString, c_char};
use std::ptr;
use std::sync::OnceLock;

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::fork;
use rusqlite::{Connection, ffi};

use crate::functions;
use crate::runtime::error;
use crate::sql::{after_blanks, first_keyword, has_keyword, identifier, tokens};

/// The allowed modules. SQLite registers `json_each` and similar tables, and table-valued pragmas,
/// on first use.
const ALLOWED_MODULES: [&CStr; 10] = [
    c"fts3",
    c"fts4",
    c"fts4aux",
    c"fts5",
    c"fts5vocab",
    c"rtree",
    c"rtree_i32",
    c"dbstat",
    c"vec0",
    c"vec_each",
];

/// The built-in collations (<https://www.sqlite.org/datatype3.html#collation>).
const COLLATIONS: [&str; 3] = ["BINARY", "NOCASE", "RTRIM"];

/// Refuses incompatible FTS5 options.
///
/// # Errors
/// `Forbidden` if every write to the index would report corruption, or if its content table would
/// become read-only.
pub(crate) fn check_text(sql: &str) -> quorumlite_base::error::Result<()> {
    if let Some(table) = own_content(sql) {
        return Err(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_STATEMENT",
            format!(
                "{table} is reserved for the index's shadow table, which only the index may \
                 write: give the content table another name"
            ),
        ));
    }
    let has = |option: &str| has_keyword(sql, option);
    if !has("contentless_unindexed") || !has("locale") {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_STATEMENT",
        "FTS5 cannot write to a table with both locale and contentless_unindexed: leave one of them out",
    ))
}

/// The external content table of a full-text index, if it is named like the index's shadow table.
fn own_content(sql: &str) -> Option<String> {
    let tokens: Vec<&str> = creates_virtual_table(sql).then(|| tokens(sql).collect())?;
    let using = tokens.iter().position(|token| token.eq_ignore_ascii_case("USING"))?;
    let index = identifier(tokens.get(using.checked_sub(1)?)?)?;
    let content = tokens
        .windows(3)
        .find(|option| option[0].eq_ignore_ascii_case("content") && option[1] == "=")?;
    identifier(content[2]).filter(|name| name.eq_ignore_ascii_case(&format!("{index}_content")))
}

/// Whether `sql` creates a virtual table.
pub(crate) fn creates_virtual_table(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    keyword.eq_ignore_ascii_case("CREATE")
        && first_keyword(&after_blanks(sql)[keyword.len()..]).eq_ignore_ascii_case("VIRTUAL")
}

/// Removes all other modules and collations, and `fts3_tokenizer()`, which exposes pointers.
pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    let mut kept: Vec<*const c_char> = ALLOWED_MODULES.iter().map(|name| name.as_ptr()).collect();
    kept.push(ptr::null());
    // SAFETY: the handle is open, and the list of terminated names ends with null.
    error::check(unsafe { ffi::sqlite3_drop_modules(conn.handle(), kept.as_mut_ptr()) })?;
    for arguments in [1, 2] {
        conn.remove_function("fts3_tokenizer", arguments).map_err(error::internal)?;
    }
    remove_collations(conn)
}

/// Removes the application's collations, so that all nodes have the same ones.
fn remove_collations(conn: &Connection) -> quorumlite_base::error::Result<()> {
    // The table-valued form of this pragma would read the database.
    let names = conn.prepare("PRAGMA collation_list").and_then(|mut list| {
        list.query_map([], |row| row.get("name"))?.collect::<rusqlite::Result<Vec<String>>>()
    });
    for name in names.map_err(error::internal)? {
        if COLLATIONS.contains(&name.as_str()) {
            continue;
        }
        let Ok(name) = CString::new(name) else { continue };
        for encoding in [ffi::SQLITE_UTF8, ffi::SQLITE_UTF16LE, ffi::SQLITE_UTF16BE] {
            // SAFETY: the handle is open and the name is terminated. A null function removes the
            // collation.
            error::check(unsafe {
                ffi::sqlite3_create_collation_v2(
                    conn.handle(),
                    name.as_ptr(),
                    encoding,
                    ptr::null_mut(),
                    None,
                    None,
                )
            })?;
        }
    }
    Ok(())
}

/// A connection's functions as "name arguments encoding", with ` *` after built-in ones.
pub(crate) fn functions(conn: &Connection) -> rusqlite::Result<HashSet<String>> {
    let mut list = conn.prepare("PRAGMA function_list")?;
    // Look up the columns once: there are hundreds of rows, and this runs at every start.
    let at = |column| list.column_index(column);
    let (name, encoding, arguments, builtin) =
        (at("name")?, at("enc")?, at("narg")?, at("builtin")?);
    let describe = |row: &rusqlite::Row<'_>| {
        let (name, encoding) = (row.get_ref(name)?.as_str()?, row.get_ref(encoding)?.as_str()?);
        let (arguments, builtin): (i64, i64) = (row.get(arguments)?, row.get(builtin)?);
        Ok(format!("{name} {arguments} {encoding}{}", if builtin == 0 { "" } else { " *" }))
    };
    list.query_map([], describe)?.collect()
}

/// Refuses a connection whose functions differ from `known`, which the fingerprint covers, or whose
/// built-in collations were overridden. Its results would differ from other nodes'.
///
/// # Errors
/// `Config` (`CONFIG_SQL_FUNCTIONS`).
pub(crate) fn check(
    conn: &Connection,
    known: &HashSet<String>,
) -> quorumlite_base::error::Result<()> {
    let functions = functions(conn).map_err(error::internal)?;
    let other = (functions != *known).then(|| functions.symmetric_difference(known).next());
    let collations = "SELECT 'a' = 'A' COLLATE NOCASE AND 'É' <> 'é' COLLATE NOCASE \
                      AND 'a' = 'a ' COLLATE RTRIM AND 'a' <> 'A' COLLATE RTRIM";
    let what = match other.flatten().and_then(|function| function.split(' ').next()) {
        Some(function) => format!("the function {function}()"),
        None if conn.query_row(collations, [], |row| row.get(0)).map_err(error::internal)? => {
            return Ok(());
        }
        None => "a built-in collation".to_owned(),
    };
    Err(Error::config(
        "CONFIG_SQL_FUNCTIONS",
        format!(
            "this process defines {what} on every connection (sqlite3_auto_extension), so results \
             would differ between nodes: do not override built-ins, and register new functions on \
             all nodes before the first node is opened"
        ),
    ))
}

/// The writer's functions, as covered by the build fingerprint.
pub(crate) fn known_functions() -> Option<&'static HashSet<String>> {
    static KNOWN: OnceLock<Option<HashSet<String>>> = OnceLock::new();
    fork::once(&KNOWN, || {
        let conn = Connection::open_in_memory().ok()?;
        functions::install(&conn).ok()?;
        install(&conn).ok()?;
        functions(&conn).ok()
    })
    .as_ref()
}
