//! Refuses `PRAGMA case_sensitive_like` if the schema stores results of LIKE.
//!
//! Writes would then corrupt such an index
//! (<https://www.sqlite.org/pragma.html#pragma_case_sensitive_like>). An index that is created
//! later needs no check, because SQLite does not read it into a connection that has run the PRAGMA.

use quorumlite_base::error::{Error, ErrorCode, Result};
use rusqlite::Connection;

use crate::error::convert;
use crate::sql::{Pragma, is_one_of, tokens, unquote};

/// Must precede the compilation of `sql`, at which the PRAGMA already acts, even under EXPLAIN.
///
/// # Errors
/// `FORBIDDEN_PRAGMA`, and those of reading the schema.
pub(crate) fn check(sqlite: &Connection, sql: &str) -> Result<()> {
    if !may_turn_on(sql) {
        return Ok(());
    }
    let Some(name) = find(sqlite).map_err(convert)? else { return Ok(()) };
    let message = format!(
        "PRAGMA case_sensitive_like is not available, because {name} stores results of LIKE, \
         which writes would then corrupt: use GLOB"
    );
    Err(Error::new(ErrorCode::ForbiddenPragma, message))
}

fn may_turn_on(sql: &str) -> bool {
    let Some(Pragma { name, argument: Some(argument) }) = Pragma::compiled_by(sql) else {
        return false;
    };
    name == "case_sensitive_like" && !is_one_of(&argument, &["0", "off", "no", "false"])
}

/// The name of an index or a table that stores results of LIKE.
fn find(sqlite: &Connection) -> rusqlite::Result<Option<String>> {
    let mut definitions = sqlite.prepare(
        "SELECT name, type = 'index', sql FROM sqlite_schema WHERE rootpage > 0 AND sql NOTNULL",
    )?;
    let mut rows = definitions.query([])?;
    while let Some(row) = rows.next()? {
        let is_index = row.get(1)?;
        let sql = String::from_utf8_lossy(row.get_ref(2)?.as_bytes()?);
        if stores_like(&sql, is_index) {
            return row.get(0);
        }
    }
    Ok(None)
}

/// Whether the definition calls LIKE anywhere in an index, or within `AS (...)` in a table.
fn stores_like(sql: &str, is_index: bool) -> bool {
    let words: Vec<&str> = tokens(sql).skip_while(|word| *word != "(").collect();
    let mut depth = usize::from(is_index) * 2;
    words.windows(3).any(|window| {
        let &[before, word, after] = window else { return false };
        match word {
            "(" if depth > 0 || before.eq_ignore_ascii_case("AS") => depth += 1,
            ")" => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_operator = word.eq_ignore_ascii_case("LIKE") && !matches!(before, "(" | ",");
        depth > 0 && (is_operator || after == "(" && unquote(word).eq_ignore_ascii_case("LIKE"))
    })
}
