//! Refuses writes under `PRAGMA case_sensitive_like` if the schema stores results of LIKE.
//!
//! Connections with different settings would corrupt such an index
//! (<https://www.sqlite.org/pragma.html#pragma_case_sensitive_like>).

use rusqlite::Connection;

use crate::policy::refusals::sqlite_error;
use crate::runtime::error::Failure;
use crate::runtime::internal;
use crate::sql::{tokens, unquote};

/// Fails with `SQLITE_ERROR` if an index or a generated column uses LIKE.
pub(crate) fn check(conn: &Connection) -> Result<(), Failure> {
    let candidates = "SELECT name, type = 'index', sql FROM sqlite_schema \
                      WHERE rootpage > 0 AND sql LIKE '%like%' ORDER BY name";
    let candidates: Vec<(String, bool, String)> = internal::with(conn, candidates, |s| {
        s.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?.collect()
    })
    .map_err(Failure::Node)?;
    match candidates.iter().find(|(_, is_index, sql)| stores_like(sql, *is_index)) {
        None => Ok(()),
        Some((name, ..)) => Err(Failure::Statement(sqlite_error(format!(
            "cannot write with PRAGMA case_sensitive_like, because {name} stores results of LIKE: \
             turn the PRAGMA off, or use GLOB in indexes and generated columns"
        )))),
    }
}

/// Whether the definition calls LIKE anywhere in an index, or within `AS (...)` in a table.
fn stores_like(sql: &str, is_index: bool) -> bool {
    let words: Vec<&str> = tokens(sql).skip_while(|word| *word != "(").collect();
    let mut depth = usize::from(is_index) * 2;
    words.windows(3).any(|window| {
        let (before, word, after) = (window[0], window[1], window[2]);
        match word {
            "(" if depth > 0 || before.eq_ignore_ascii_case("AS") => depth += 1,
            ")" => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_operator = word.eq_ignore_ascii_case("LIKE") && !matches!(before, "(" | ",");
        depth > 0 && (is_operator || after == "(" && unquote(word).eq_ignore_ascii_case("LIKE"))
    })
}

#[cfg(test)]
mod tests {
    use super::stores_like;

    #[test]
    fn only_stored_results_of_like_count() {
        for (sql, expected) in [
            ("CREATE INDEX i ON t(a) WHERE a NOT like 'x%'", true),
            ("CREATE INDEX i ON t(\"like\"('x', a))", true),
            ("CREATE TABLE t(a, b AS (lower(a) LIKE 'x'))", true),
            ("CREATE INDEX i ON \"like\" (likes, like)", false),
            ("CREATE TABLE t(a, b AS (lower(a)), CHECK (a LIKE 'x'))", false),
        ] {
            assert_eq!(stores_like(sql, sql.contains("INDEX")), expected, "{sql}");
        }
    }
}
