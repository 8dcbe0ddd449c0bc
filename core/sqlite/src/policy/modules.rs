//! Restricts connections to SQLite's own virtual table modules and collations, removing those added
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

/// What is kept; `json_each` and its like, and the table-valued pragmas, come when they are named.
const KEPT: [&CStr; 5] = [c"fts5", c"fts5vocab", c"rtree", c"rtree_i32", c"dbstat"];

/// Those that are built in (<https://www.sqlite.org/datatype3.html#collation>).
const COLLATIONS: [&str; 3] = ["BINARY", "NOCASE", "RTRIM"];

/// Refuses options that do not go together.
///
/// # Errors
/// `Forbidden` for a full-text index of which SQLite says at every write that it is damaged, and for one whose texts
/// nobody could change any more.
pub(crate) fn check_text(sql: &str) -> quorumlite_base::error::Result<()> {
    if let Some(table) = own_content(sql) {
        return Err(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_STATEMENT",
            format!(
                "{table} is what the index itself would call a table of its own, which only it may write: give the \
                 table with the texts another name"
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

/// The table that holds the texts of a full-text index, where it is named as the index names its own.
fn own_content(sql: &str) -> Option<String> {
    let tokens: Vec<&str> = makes_virtual_table(sql).then(|| tokens(sql).collect())?;
    let using = tokens.iter().position(|token| token.eq_ignore_ascii_case("USING"))?;
    let index = identifier(tokens.get(using.checked_sub(1)?)?)?;
    let content = tokens
        .windows(3)
        .find(|option| option[0].eq_ignore_ascii_case("content") && option[1] == "=")?;
    identifier(content[2]).filter(|name| name.eq_ignore_ascii_case(&format!("{index}_content")))
}

/// Whether `sql` makes a virtual table.
pub(crate) fn makes_virtual_table(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    keyword.eq_ignore_ascii_case("CREATE")
        && first_keyword(&after_blanks(sql)[keyword.len()..]).eq_ignore_ascii_case("VIRTUAL")
}

/// Removes all other modules and collations, and `fts3_tokenizer()`, which exposes pointers.
pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    let mut kept: Vec<*const c_char> = KEPT.iter().map(|name| name.as_ptr()).collect();
    kept.push(ptr::null());
    // SAFETY: the handle is open, and the list of terminated names ends with null.
    error::check(unsafe { ffi::sqlite3_drop_modules(conn.handle(), kept.as_mut_ptr()) })?;
    for arguments in [1, 2] {
        conn.remove_function("fts3_tokenizer", arguments).map_err(error::internal)?;
    }
    remove_collations(conn)
}

/// Every node has the same collations, whatever its application brings along.
fn remove_collations(conn: &Connection) -> quorumlite_base::error::Result<()> {
    // Not from the table of that name, for which SQLite would read the database.
    let names = conn.prepare("PRAGMA collation_list").and_then(|mut list| {
        list.query_map([], |row| row.get("name"))?.collect::<rusqlite::Result<Vec<String>>>()
    });
    for name in names.map_err(error::internal)? {
        if COLLATIONS.contains(&name.as_str()) {
            continue;
        }
        let Ok(name) = CString::new(name) else { continue };
        for encoding in [ffi::SQLITE_UTF8, ffi::SQLITE_UTF16LE, ffi::SQLITE_UTF16BE] {
            // SAFETY: the handle is open, the name is terminated; no function at all removes the one there.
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

/// The functions that a connection has, as "name arguments encoding", with a mark at SQLite's own.
pub(crate) fn functions(conn: &Connection) -> rusqlite::Result<HashSet<String>> {
    let mut list = conn.prepare("PRAGMA function_list")?;
    // Once, not for each of hundreds of rows: every node that opens comes here.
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

/// Refuses a connection whose functions are not `known` ones, of which peers were told, or whose collations are not
/// SQLite's own: on other nodes its statements would do something else.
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
        None => "a collation of SQLite's".to_owned(),
    };
    Err(Error::config(
        "CONFIG_SQL_FUNCTIONS",
        format!(
            "this process gives {what} another meaning on every connection (sqlite3_auto_extension), and other \
             nodes would compute other rows: do not, or for functions of other names, before the first node is opened \
             and on all nodes"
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
