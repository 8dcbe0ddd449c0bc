//! [`Program`]: a statement's possible effects, derived from its bytecode
//! (<https://www.sqlite.org/opcode.html>). That covers views, triggers, foreign keys and the
//! columns of a USING join, which the authorizer does not see.
//!
//! Nothing that a replica applies depends on this.

use std::collections::BTreeSet;

use rusqlite::Connection;

use crate::runtime::budget::Budget;
use crate::runtime::memory::MemoryLimit;
use crate::runtime::stack::with_deep_stack;
use crate::sql::{begins_with, has_keyword, only_statement, trim};

/// Other statements change more than rows, or have side effects during compilation.
const DML_KEYWORDS: [&str; 7] =
    ["SELECT", "VALUES", "WITH", "INSERT", "REPLACE", "UPDATE", "DELETE"];

/// Every loop has one of these opcodes.
const LOOPS: &str = "Rewind Next Prev SorterNext RowSetRead Yield";
/// Each of these can take unbounded time.
const UNBOUNDED: &str = "Count Clear Program Function PureFunc AggStep Concat VOpen VUpdate";
/// Except for calls of these functions, which are common in defaults and always quick.
const QUICK_FUNCTIONS: [&str; 7] = [
    "current_timestamp(",
    "current_date(",
    "current_time(",
    "datetime(",
    "unixepoch(",
    "random(",
    "last_insert_rowid(",
];
/// The maximum length of a brief program.
const MAX_BRIEF_LENGTH: usize = 400;

/// Tables and indexes are named by their root pages.
#[derive(Debug, Default)]
pub(crate) struct Program {
    /// The tables and indexes that it may read or write.
    pub opened: BTreeSet<i64>,
    /// The tables and indexes that it may write.
    pub written: BTreeSet<i64>,
    /// It reads a virtual table, which may read anything.
    pub reads_virtual_table: bool,
    /// It writes a virtual table, and therefore its shadow tables.
    pub writes_virtual_table: bool,
    /// It calls `changes()` or `last_insert_rowid()`.
    pub reads_counters: bool,
    /// It accesses only a few rows by key, regardless of the table's size.
    pub is_brief: bool,
}

impl Program {
    /// `None` if `sql` does not compile, or is neither a query nor DML.
    pub(crate) fn of(conn: &Connection, sql: &str) -> Option<Program> {
        Program::compile(conn, sql).ok()?
    }

    /// As [`Program::of`], but returns compilation errors.
    pub(crate) fn compile(conn: &Connection, sql: &str) -> rusqlite::Result<Option<Program>> {
        let Ok(sql) = only_statement(trim(sql)) else { return Ok(None) };
        if !begins_with(sql, &DML_KEYWORDS) {
            return Ok(None);
        }
        let _bounds = (Budget::suspend(), MemoryLimit::compiling());
        let mut explained = with_deep_stack(|| conn.prepare(&format!("EXPLAIN {sql}")))??;
        let mut instructions = explained.raw_query();
        let mut program = Program { is_brief: true, ..Program::default() };
        let mut count = 0;
        // The loops of INSERT … VALUES serve AUTOINCREMENT, RETURNING and pending foreign key
        // violations, so their length does not normally depend on any table's size.
        let has_short_loops = begins_with(sql, &["INSERT"])
            && !["SELECT", "REPLACE", "UPDATE", "IN"].iter().any(|word| has_keyword(sql, word));
        while let Some(row) = instructions.next()? {
            count += 1;
            let p4 = row.get_ref(5)?.as_bytes().unwrap_or_default();
            program.reads_counters |=
                p4.starts_with(b"changes(") || p4.starts_with(b"last_insert_rowid(");
            let opcode = row.get_ref(1)?.as_str()?;
            if opcode == "Function"
                && QUICK_FUNCTIONS.iter().any(|name| p4.starts_with(name.as_bytes()))
            {
                continue;
            }
            program.is_brief &= has_short_loops || !LOOPS.split(' ').any(|other| other == opcode);
            program.note(opcode, row.get(2)?, row.get(3)?);
        }
        program.is_brief &= count <= MAX_BRIEF_LENGTH;
        program.opened.extend(&program.written);
        Ok(Some(program))
    }

    fn note(&mut self, opcode: &str, p1: i64, p2: i64) {
        match opcode {
            "OpenRead" | "ReopenIdx" => _ = self.opened.insert(p2),
            "OpenWrite" => _ = self.written.insert(p2),
            "Clear" => _ = self.written.insert(p1),
            "VOpen" => self.reads_virtual_table = true,
            "VUpdate" => (self.reads_virtual_table, self.writes_virtual_table) = (true, true),
            _ => {}
        }
        self.is_brief = self.is_brief && !UNBOUNDED.split(' ').any(|other| other == opcode);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_key_lookups_are_brief() {
        let conn = Connection::open_in_memory().unwrap();
        conn.execute_batch(
            "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE, n); CREATE INDEX by_n ON t(n);
             CREATE TABLE fires(a); CREATE TRIGGER f AFTER INSERT ON fires BEGIN UPDATE t SET n = 0; END",
        )
        .unwrap();
        for (sql, is_brief) in [
            ("SELECT n FROM t WHERE id = ?", true),
            ("SELECT n FROM t WHERE name = ?", true),
            ("UPDATE t SET n = n + 1 WHERE id = ?", true),
            ("INSERT INTO t(name) VALUES (?)", true),
            ("INSERT INTO t(name) VALUES (?), (?) RETURNING id", true),
            ("INSERT INTO t(name) VALUES ((SELECT name FROM t WHERE n > 0))", false),
            ("UPDATE t SET n = CURRENT_TIMESTAMP WHERE id = ?", true),
            ("DELETE FROM t WHERE id = ?", true),
            ("SELECT name FROM t WHERE n = ?", false),
            ("SELECT name FROM t WHERE id < ? ORDER BY id DESC", false),
            ("SELECT count(*) FROM t", false),
            ("SELECT randomblob(?)", false),
            ("SELECT * FROM json_each(?)", false),
            ("WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i FROM c) SELECT i FROM c", false),
            ("INSERT INTO fires VALUES (1)", false),
            ("DELETE FROM t", false),
        ] {
            assert_eq!(Program::of(&conn, sql).unwrap().is_brief, is_brief, "{sql}");
        }
        assert!(Program::of(&conn, "DROP TABLE t").is_none());
    }
}
