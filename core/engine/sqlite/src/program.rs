//! [`Length`]: how long a statement may run, as its compiled program shows
//! (<https://www.sqlite.org/opcode.html>).
//!
//! SQLite may change its opcodes. An unknown one that loops would only let a slow write run on an
//! event loop, and the test below would probably notice it.

use rusqlite::Connection;

/// Their result can be far larger than their arguments.
const EXPANDING_FUNCTIONS: &[&str] = &["format", "printf", "randomblob", "replace", "zeroblob"];

/// A bound on the work of a statement, from the tightest to none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Length {
    /// It touches a fixed number of rows.
    Short,
    /// It may touch any number.
    Long,
    /// It runs a trigger or a virtual table, which may write even for a query.
    Unknown,
}

struct Instruction {
    opcode: String,
    p1: i64,
    p2: i64,
    p4: String,
}

impl Length {
    pub(crate) fn of(sqlite: &Connection, sql: &str) -> Length {
        let program = explain(sqlite, sql).unwrap_or_default();
        let lengths = (0..program.len()).map(|address| length_at(&program, address));
        lengths.max().unwrap_or(Length::Unknown)
    }
}

fn explain(sqlite: &Connection, sql: &str) -> rusqlite::Result<Vec<Instruction>> {
    let mut statement = sqlite.prepare(&format!("EXPLAIN {sql}"))?;
    let instructions = statement.raw_query().mapped(|row| {
        Ok(Instruction {
            opcode: row.get(1)?,
            p1: row.get(2)?,
            p2: row.get(3)?,
            p4: row.get(5).unwrap_or_default(),
        })
    });
    instructions.collect()
}

fn length_at(program: &[Instruction], address: usize) -> Length {
    let Instruction { opcode, p2, p4, .. } = &program[address];
    let is_long = match opcode.as_str() {
        "Program" | "VOpen" | "VUpdate" => return Length::Unknown,
        "Next" => !returns_rows(program, address) && !is_in_setup(program, address),
        "Prev" | "SorterNext" | "RowSetRead" | "Yield" | "Gosub" | "Clear" | "Count" => true,
        // Each program ends with its set-up, which jumps to its start.
        "Goto" => *p2 <= address as i64 && address + 1 < program.len(),
        "Function" | "PureFunc" => {
            p4.split_once('(').is_some_and(|(name, _)| EXPANDING_FUNCTIONS.contains(&name))
        }
        _ => false,
    };
    if is_long { Length::Long } else { Length::Short }
}

/// Whether the loop that ends at `address` only hands out rows that the statement has collected, as
/// for RETURNING.
fn returns_rows(program: &[Instruction], address: usize) -> bool {
    let Instruction { p1: cursor, p2: start, .. } = program[address];
    let is_copy = |step: &Instruction| {
        matches!(step.opcode.as_str(), "Column" | "RealAffinity" | "ResultRow")
    };
    let body = program.get(start as usize..address);
    program.iter().any(|open| open.opcode == "OpenEphemeral" && open.p1 == cursor)
        && body.is_some_and(|body| body.iter().all(is_copy))
}

/// Whether `address` is in the set-up, to which the first instruction jumps. Its only loop is over
/// the counters of AUTOINCREMENT, of which each table has at most one.
fn is_in_setup(program: &[Instruction], address: usize) -> bool {
    address as i64 >= program[0].p2
}

#[cfg(test)]
mod tests {
    use super::Length::{Long, Short, Unknown};
    use super::*;

    const SCHEMA: &str = "
        PRAGMA foreign_keys = ON;
        CREATE TABLE item(id INTEGER PRIMARY KEY, name TEXT UNIQUE, size INTEGER CHECK (size > 0));
        CREATE TABLE counted(id INTEGER PRIMARY KEY AUTOINCREMENT, at DEFAULT CURRENT_TIMESTAMP);
        CREATE TABLE parent(id INTEGER PRIMARY KEY);
        CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE);
        CREATE TABLE audited(id);
        CREATE TRIGGER audit AFTER INSERT ON audited BEGIN SELECT 1; END;
        CREATE VIRTUAL TABLE search USING fts5(body);
    ";

    #[test]
    fn only_statements_without_loops_are_short() {
        crate::initialize().unwrap();
        let sqlite = Connection::open_in_memory().unwrap();
        sqlite.execute_batch(SCHEMA).unwrap();
        for (sql, length) in [
            ("INSERT INTO item(name, size) VALUES (?, ?)", Short),
            ("INSERT INTO item(name) VALUES (lower(?)) RETURNING id, name", Short),
            ("INSERT INTO item(name) VALUES (?) ON CONFLICT(name) DO UPDATE SET size = 2", Short),
            ("INSERT INTO counted DEFAULT VALUES", Short),
            ("INSERT INTO child VALUES (?)", Short),
            ("UPDATE item SET size = size + 1 WHERE id = ?", Short),
            ("DELETE FROM item WHERE name = ?", Short),
            ("UPDATE item SET size = 1", Long),
            ("UPDATE item SET name = upper(name) WHERE id > ?", Long),
            ("DELETE FROM item", Long),
            ("DELETE FROM item WHERE size = ? RETURNING id", Long),
            ("INSERT INTO item(size) SELECT count(*) FROM counted", Long),
            ("INSERT INTO item(name) VALUES (zeroblob(?))", Long),
            (
                "WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) INSERT INTO child SELECT * FROM n",
                Long,
            ),
            ("SELECT * FROM item", Long),
            ("DELETE FROM parent WHERE id = ?", Unknown),
            ("INSERT INTO audited VALUES (?)", Unknown),
            ("INSERT INTO search VALUES (?)", Unknown),
            ("SELECT * FROM search(?)", Unknown),
            ("INSERT INTO missing VALUES (1)", Unknown),
        ] {
            assert_eq!(Length::of(&sqlite, sql), length, "{sql}");
        }
    }
}
