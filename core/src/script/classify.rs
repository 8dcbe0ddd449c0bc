//! The first pass over a script, which distinguishes dumps from ordinary scripts.

use std::collections::HashSet;
use std::io::Read;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use quorumlite_sqlite::{
    ScriptStatement, Statements, first_keyword, shadow_tables, tokens, unquote,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScriptKind {
    Ordinary,
    /// One transaction in the format of `.dump` or `iterdump` that only creates and fills tables.
    /// It may rely on SQLite's default settings.
    PlainDump,
    /// It writes SQLite's own tables or shadow tables, which replicated statements cannot do.
    InternalDump,
}

/// # Errors
/// `SCRIPT_READ`, `SQL_SCRIPT` or cancellation.
pub(crate) fn classify(script: impl Read, cancel: &Cancel) -> Result<ScriptKind> {
    let mut statements = Statements::new(script);
    let (mut created, mut shadows) = (HashSet::<String>::new(), HashSet::<String>::new());
    let (mut is_dump, mut keys_off, mut begun, mut committed) = (true, false, false, false);
    while let Some(ScriptStatement { sql, .. }) = statements.next_statement()? {
        cancel.reason().map_or(Ok(()), Err)?;
        let verb = first_keyword(&sql).to_ascii_uppercase();
        let (table, mut rest) = target(&sql);
        let is_sequence = table == "sqlite_sequence";
        let is_internal = match &*verb {
            "INSERT" | "REPLACE" | "UPDATE" | "DELETE" => {
                (table.starts_with("sqlite_") && !is_sequence) || shadows.contains(&table)
            }
            _ => verb == "CREATE" && is_sequence,
        };
        if is_internal {
            return Ok(ScriptKind::InternalDump);
        }
        is_dump &= !committed;
        match &*verb {
            "PRAGMA" if !begun && sql == "PRAGMA foreign_keys=OFF" => keys_off = true,
            "PRAGMA" => is_dump &= begun && matches!(&*table, "user_version" | "application_id"),
            "BEGIN" if !begun && sql == "BEGIN TRANSACTION" => begun = true,
            "COMMIT" => committed = true,
            "ANALYZE" => {}
            "INSERT" | "DELETE" if is_sequence => {}
            // `iterdump` may omit the pragma, but always quotes the name.
            "INSERT" if is_dump && (keys_off || sql.starts_with("INSERT INTO \"")) => {
                let source = rest.find(|word| matches!(&**word, "values" | "select"));
                is_dump = created.contains(&table) && source.is_some_and(|word| word == "values");
            }
            "CREATE" => match &*rest.next().unwrap_or_default() {
                "(" => _ = created.insert(table),
                "using" => {
                    shadows.extend(shadow_tables(&table, &rest.next().unwrap_or_default()));
                    created.insert(table);
                }
                "on" => is_dump &= rest.next().is_some_and(|indexed| created.contains(&indexed)),
                _ => is_dump &= sql.starts_with("CREATE VIEW") || sql.starts_with("CREATE TRIGGER"),
            },
            _ => is_dump = false,
        }
        is_dump &= begun || verb == "PRAGMA";
    }
    Ok(if is_dump && committed { ScriptKind::PlainDump } else { ScriptKind::Ordinary })
}

/// The first name in a statement and the tokens after it, all unquoted and in lower case.
fn target(sql: &str) -> (String, impl Iterator<Item = String>) {
    const KEYWORDS: [&str; 14] = [
        "INTO", "FROM", "OR", "REPLACE", "IGNORE", "VIRTUAL", "TABLE", "UNIQUE", "INDEX", "VIEW",
        "TRIGGER", "IF", "NOT", "EXISTS",
    ];
    let mut words = tokens(sql)
        .skip(1)
        .skip_while(|token| KEYWORDS.iter().any(|word| token.eq_ignore_ascii_case(word)))
        .map(|token| unquote(token).to_ascii_lowercase())
        .peekable();
    let first = words.next();
    let name = if words.next_if(|word| word == ".").is_some() { words.next() } else { first };
    (name.unwrap_or_default(), words)
}

#[cfg(test)]
mod tests {
    use super::ScriptKind::{InternalDump, Ordinary, PlainDump};
    use super::*;

    #[test]
    fn a_migration_with_the_preamble_of_a_dump_is_ordinary() {
        for (body, kind) in [
            ("CREATE TABLE t(a); INSERT INTO T VALUES(1); CREATE INDEX i ON t(a)", PlainDump),
            ("CREATE TABLE t(a); INSERT INTO t SELECT a FROM old", Ordinary),
            ("CREATE TABLE t AS SELECT a FROM old", Ordinary),
            ("CREATE INDEX i ON old(a)", Ordinary),
            ("INSERT INTO old VALUES('sqlite_master')", Ordinary),
            ("CREATE TABLE t(a); COMMIT; BEGIN TRANSACTION", Ordinary),
            ("CREATE VIRTUAL TABLE f USING rtree(a, b, c); DELETE FROM f_data", Ordinary),
            ("CREATE VIRTUAL TABLE f USING fts5(a); DELETE FROM f_data", InternalDump),
            ("DROP TABLE t; update main.[SQLITE_MASTER] set sql = sql", InternalDump),
        ] {
            let script = format!("PRAGMA foreign_keys=OFF; BEGIN TRANSACTION; {body}; COMMIT;");
            assert_eq!(classify(script.as_bytes(), &Cancel::new()).expect(body), kind, "{body}");
        }
    }
}
