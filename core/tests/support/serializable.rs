//! Checks that a history is strictly serializable: equivalent to a serial order that respects real
//! time (Herlihy and Wing, "Linearizability", 1990, section 3.3).
//!
//! Each transaction inserts its name into one table, which gives the order without a search. The
//! checker replays them in that order in plain SQLite, and every statement must return what its
//! caller saw. This works for any SQL.

use std::collections::{HashMap, HashSet};

use rusqlite::Connection;
use rusqlite::types::Value;
use serde::{Deserialize, Serialize};

/// A statement without parameters, and the rows that its caller read, if any, formatted by
/// [`format_rows`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Step {
    pub sql: String,
    pub seen: Option<String>,
}

/// A transaction that was about to commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Attempt {
    pub name: String,
    /// When its first statement began, in microseconds of a clock that all callers share.
    pub begun: u64,
    pub steps: Vec<Step>,
}

/// The outcome of a commit. A killed caller records none.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CommitOutcome {
    pub name: String,
    pub at: u64,
    pub committed: bool,
}

/// Formats rows as one string.
pub fn format_rows(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    rows.into_iter().map(|row| row.join(",")).collect::<Vec<_>>().join(";")
}

/// Checks a history. `order` lists the applied transactions in the database's order, and `last` has
/// the final reads.
///
/// # Errors
/// A description of the violation.
pub fn check(
    schema: &[&str],
    attempts: &[Attempt],
    ended: &[CommitOutcome],
    order: &[String],
    last: &[Step],
) -> Result<(), String> {
    let by_name: HashMap<&str, &Attempt> = attempts.iter().map(|t| (&*t.name, t)).collect();
    let ends: HashMap<&str, &CommitOutcome> = ended.iter().map(|e| (&*e.name, e)).collect();
    let mut applied = HashSet::new();
    for name in order {
        if !applied.insert(&**name) {
            return Err(format!("{name} was applied twice"));
        }
        if !by_name.contains_key(&**name) {
            return Err(format!("{name} was applied, and nobody has tried it"));
        }
        if ends.get(&**name).is_some_and(|end| !end.committed) {
            return Err(format!("{name} was refused, and applied all the same"));
        }
    }
    if let Some(lost) = ended.iter().find(|e| e.committed && !applied.contains(&*e.name)) {
        return Err(format!("{} was acknowledged, and is lost", lost.name));
    }
    // The earliest end among the transactions later in the order.
    let mut earliest: Option<&CommitOutcome> = None;
    for name in order.iter().rev() {
        let begun = by_name[&**name].begun;
        if let Some(end) = earliest.filter(|end| end.at < begun) {
            return Err(format!("{} had ended before {name} began, and comes after it", end.name));
        }
        if let Some(end) = ends.get(&**name)
            && earliest.is_none_or(|earliest| end.at < earliest.at)
        {
            earliest = Some(end);
        }
    }
    let db = Connection::open_in_memory().map_err(|e| e.to_string())?;
    for sql in schema {
        db.execute_batch(sql).map_err(|e| e.to_string())?;
    }
    for name in order {
        run(&db, name, &by_name[&**name].steps)?;
    }
    run(&db, "the end", last)
}

fn run(db: &Connection, name: &str, steps: &[Step]) -> Result<(), String> {
    for Step { sql, seen } in steps {
        let failed = |e: rusqlite::Error| format!("{name}: {sql}: {e}");
        let mut statement = db.prepare(sql).map_err(failed)?;
        let columns = statement.column_count();
        let found = statement.query_map([], |row| {
            (0..columns).map(|i| row.get(i).map(as_text)).collect::<rusqlite::Result<Vec<_>>>()
        });
        let found = found.and_then(Iterator::collect::<rusqlite::Result<Vec<_>>>);
        let now = format_rows(found.map_err(failed)?);
        if let Some(seen) = seen
            && *seen != now
        {
            return Err(format!("{name} saw {seen:?} by {sql}; in its place it would see {now:?}"));
        }
    }
    Ok(())
}

fn as_text(value: Value) -> String {
    match value {
        Value::Integer(v) => v.to_string(),
        Value::Text(v) => v,
        other => format!("{other:?}"),
    }
}
