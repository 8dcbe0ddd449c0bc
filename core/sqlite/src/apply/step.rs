//! [`Step`]: a speculatively executed statement and what its caller observed. The digests are part
//! of the replicated format.

use std::sync::Arc;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Rows, Statement};
use sha2::{Digest, Sha256};

use crate::exec::cursor::StatementOutcome;
use crate::exec::packed::Repeats;
use crate::exec::recorded_calls::RecordedCalls;
use crate::runtime::limits;
use crate::sql::has_keyword;
use crate::state::hashing::{TEXT, finish_128, hash_row, update};

/// What a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StepKind {
    /// Runs the statement.
    #[default]
    Run,
    /// Opens a savepoint.
    Savepoint,
    /// Rolls back to the last savepoint and releases it.
    RollBack,
    /// Releases the last savepoint.
    Release,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Step {
    /// All kinds except [`StepKind::Run`] have an empty statement and no observations.
    pub act: StepKind,
    /// The value of `'now'`, in microseconds since 1970.
    pub timestamp_us: i64,
    /// The seed of `random()`.
    pub seed: u64,
    /// The result that the caller observed.
    pub seen: Observed,
    /// The tables that it reads and writes, for messages.
    pub tables: Vec<String>,
    /// For a read: the log index up to which its read set is unchanged. If the transaction is the
    /// very next command, the read is skipped.
    pub holds_after: Option<u64>,
    /// The results of the user-defined functions that a write called.
    pub answers: Option<Arc<RecordedCalls>>,
    /// Further parameter sets, with each of which the statement runs again.
    pub repeats: Repeats,
}

impl Step {
    /// The size that counts toward limits, in bytes. At least the encoded size.
    pub fn size(&self) -> usize {
        let answers = self.answers.as_ref().map_or(0, |answers| answers.size());
        108 + answers
            + self.repeats.0.len()
            + self.tables.iter().map(|table| table.len() + 6).sum::<usize>()
    }

    /// Its tables for a message, in parentheses after a space. Empty if there are none.
    pub fn table_list(&self) -> String {
        match &self.tables[..] {
            [] => String::new(),
            [table] => format!(" (table {table})"),
            tables => format!(" (tables {})", tables.join(", ")),
        }
    }

    /// Whether the step rolls something back.
    pub(crate) fn is_undone(&self) -> bool {
        self.act == StepKind::RollBack || self.seen.error.is_some()
    }
}

/// The parts of a result that the caller read. They must be unchanged at commit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    /// The [`digest_error`] of the error, or `None` on success. Always compared.
    pub error: Option<[u8; 16]>,
    /// The [`digest`] of the rows.
    pub rows: Option<[u8; 16]>,
    pub rows_affected: Option<u64>,
    pub last_insert_rowid: Option<i64>,
}

impl Observed {
    /// Describes how `now`, the new result of `statement`, differs from the observed one.
    pub fn difference(
        &self,
        statement: &Statement,
        now: &Result<StatementOutcome, Error>,
    ) -> Option<&'static str> {
        let now = match (now, self.error) {
            (Err(error), Some(seen)) if digest_error(error) == seen => return None,
            (Err(error), _) if RecordedCalls::is_missing_call(error) => {
                return Some("call a user-defined function with different arguments");
            }
            (Err(_), Some(_)) => return Some("fail with a different error"),
            (Err(_), None) => return Some("fail"),
            (Ok(_), Some(_)) => return Some("succeed instead of failing"),
            (Ok(now), None) => now,
        };
        if self.rows.is_some_and(|rows| rows != digest(statement, &now.rows)) {
            return Some("return different rows");
        }
        if self.rows_affected.is_some_and(|rows| rows != now.rows_affected) {
            return Some("change a different number of rows");
        }
        if self.last_insert_rowid.is_some_and(|rowid| rowid != now.last_insert_rowid) {
            return Some("insert at a different rowid");
        }
        None
    }
}

/// A 128-bit hash of the column names and rows. Row order counts only with ORDER BY, since it
/// otherwise depends on the plan.
pub fn digest(statement: &Statement, rows: &Rows) -> [u8; 16] {
    let mut each: Vec<[u8; 32]> = rows.values().iter().map(|row| hash_row(row)).collect();
    if each.len() > 1 && !has_keyword(&statement.sql, "ORDER") {
        each.sort_unstable();
    }
    let mut all = Sha256::new();
    all.update((rows.columns().len() as u64).to_le_bytes());
    for name in rows.columns().iter() {
        update(&mut all, TEXT, name.as_bytes());
    }
    each.iter().for_each(|row| all.update(row));
    finish_128(all)
}

/// A 128-bit hash of an error's code, and of its message where only that identifies the cause.
///
/// Other messages contain our own advice. If they were hashed, two builds with different wording
/// would disagree on whether a transaction commits.
pub fn digest_error(error: &Error) -> [u8; 16] {
    let mut hash = Sha256::new();
    let code = error.code();
    update(&mut hash, TEXT, code.as_bytes());
    let names_a_constraint =
        code.starts_with("SQLITE_CONSTRAINT") && code != "SQLITE_CONSTRAINT_FOREIGNKEY";
    if names_a_constraint || code == "SQLITE_ERROR" {
        update(&mut hash, TEXT, limits::without_advice(error.message()).as_bytes());
    }
    finish_128(hash)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use quorumlite_base::error::ErrorKind;
    use quorumlite_base::value::Value;

    use super::*;

    fn value() -> impl Strategy<Value = Value> {
        prop_oneof![
            Just(Value::Null),
            (-2i64..3).prop_map(Value::Integer),
            prop_oneof![Just(0.0), Just(-0.0), Just(1.0)].prop_map(Value::Real),
            "[ab]{0,2}".prop_map(Value::Text),
            vec(0u8..2, 0..3).prop_map(Value::Blob),
        ]
    }

    /// The rows as sorted strings.
    fn sorted_strings(rows: &[Vec<Value>]) -> Vec<String> {
        let mut rows: Vec<String> = rows.iter().map(|row| format!("{row:?}")).collect();
        rows.sort_unstable();
        rows
    }

    proptest! {
        #[test]
        fn digests_compare_rows_in_any_order(
            a in vec(vec(value(), 2), 0..4),
            b in vec(vec(value(), 2), 0..4),
            shift in 0usize..4,
        ) {
            let of = |rows: Vec<Vec<Value>>| {
                digest(&"SELECT x, y".into(), &Rows::new(vec!["x".into(), "y".into()], rows))
            };
            let mut rotated = a.clone();
            if !rotated.is_empty() {
                rotated.rotate_left(shift % a.len());
            }
            prop_assert_eq!(of(a.clone()), of(rotated));
            prop_assert_eq!(of(a.clone()) == of(b.clone()), sorted_strings(&a) == sorted_strings(&b));
        }
    }

    #[test]
    fn error_digests_include_sqlites_wording_but_not_ours() {
        let of = |code, message| digest_error(&Error::new(ErrorKind::Sql, code, message));
        for code in ["SQL_TOO_COMPLEX", "SQLITE_FULL", "SQLITE_CONSTRAINT_FOREIGNKEY"] {
            assert_eq!(of(code, "old advice"), of(code, "new advice"));
            assert_ne!(of(code, "advice"), of("SQLITE_TOOBIG", "advice"));
        }
        assert_eq!(
            of("SQLITE_ERROR", "too many columns: old"),
            of("SQLITE_ERROR", "too many columns: new")
        );
        for code in ["SQLITE_ERROR", "SQLITE_CONSTRAINT_UNIQUE", "SQLITE_CONSTRAINT_TRIGGER"] {
            assert_ne!(of(code, "t.a"), of(code, "t.b"));
        }
    }

    #[test]
    fn digests_include_column_names() {
        let of = |name: &str, rows| digest(&"".into(), &Rows::new(vec![name.to_string()], rows));
        assert_ne!(of("a", vec![vec![Value::Null]]), of("b", vec![vec![Value::Null]]));
        assert_ne!(of("a", vec![vec![Value::Null]]), of("a", Vec::new()));
    }

    #[test]
    fn row_order_counts_with_order_by() {
        let rows = |numbers: [i64; 2]| {
            Rows::new(vec!["a".to_string()], numbers.map(|n| vec![Value::Integer(n)]).into())
        };
        for (sql, counts) in [
            ("SELECT a FROM t ORDER BY b", true),
            ("select a from t order/**/by b", true),
            ("SELECT a FROM t -- ORDER", false),
            ("SELECT a FROM \"order\" WHERE b <> 'ORDER'", false),
        ] {
            let of = |numbers| digest(&sql.into(), &rows(numbers));
            assert_eq!(of([1, 2]) != of([2, 1]), counts, "{sql}");
        }
    }
}
