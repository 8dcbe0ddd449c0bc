//! [`Step`]: a statement of an optimistic transaction, and what its caller has seen. The commit
//! runs it again, and fails if that would be different now.

use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::value::Value;
use quorumlite_vfs::with_recorded;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use crate::connection::{Connection, Limits, Outcome};
use crate::failed_step::FailedStep;
use crate::sql::has_keyword;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Step {
    /// The value of `'now'`, in microseconds since 1970.
    pub timestamp_us: i64,
    /// The seed of `random()`.
    pub seed: u64,
    pub seen: Observed,
    /// The tables that it uses, for messages.
    pub tables: Vec<String>,
}

/// The parts of a result that the caller has read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    /// The [`digest_error`], or `None` after a success. It is always compared.
    pub error: Option<[u8; 16]>,
    /// The [`Digest`] of the rows.
    pub rows: Option<[u8; 16]>,
    pub rows_affected: Option<u64>,
    pub last_insert_rowid: Option<i64>,
}

/// A hash of a result. The order of the rows counts only with ORDER BY, since it otherwise depends
/// on the query plan.
pub struct Digest {
    is_ordered: bool,
    count: u64,
    sum: u128,
}

impl Digest {
    pub fn new(sql: &str) -> Digest {
        Digest { is_ordered: has_keyword(sql, "ORDER"), count: 0, sum: 0 }
    }

    pub fn add(&mut self, rows: &Rows) {
        for row in rows.values() {
            let mut hash = Xxh3Default::new();
            hash.update(&(self.count * u64::from(self.is_ordered)).to_le_bytes());
            for value in row {
                let (tag, number, bytes) = match value {
                    Value::Null => (0, 0, &[][..]),
                    Value::Integer(integer) => (1, integer.cast_unsigned(), &[][..]),
                    Value::Real(real) => (2, real.to_bits(), &[][..]),
                    Value::Text(text) => (3, text.len() as u64, text.as_bytes()),
                    Value::Blob(blob) => (4, blob.len() as u64, &blob[..]),
                };
                for part in &[&[tag], &number.to_le_bytes()[..], bytes] {
                    hash.update(part);
                }
            }
            self.count += 1;
            self.sum = self.sum.wrapping_add(hash.digest128());
        }
    }

    /// Adds the `last` rows, and their column names.
    pub fn finish(mut self, last: &Rows) -> [u8; 16] {
        self.add(last);
        self.sum.wrapping_add(xxh3_128(last.columns().join("\0").as_bytes())).to_le_bytes()
    }
}

/// A hash of an error's code, and of its message if that names a constraint.
pub fn digest_error(error: &Error) -> [u8; 16] {
    let message = if error.kind() == ErrorKind::Constraint { error.message() } else { "" };
    xxh3_128([error.code().as_str(), message].concat().as_bytes()).to_le_bytes()
}

impl Step {
    /// The size that counts towards limits, in bytes. It is at least the encoded size.
    pub fn size(&self) -> usize {
        108 + self.tables.iter().map(|table| table.len() + 6).sum::<usize>()
    }

    /// Runs `statement`, which is the transaction's `number`th, again. The outcome has no rows.
    ///
    /// # Errors
    /// `CONFLICT` if the caller would see something else now; errors that are not about the data.
    pub fn replay(
        &self,
        connection: &mut Connection,
        number: usize,
        statement: &Statement,
        limits: &Limits,
    ) -> Result<Outcome> {
        let seen = &self.seen;
        let mut digest = Digest::new(&statement.sql);
        let failure = match seen.error {
            Some(_) => FailedStep::expect(connection, &statement.sql, limits)?,
            None => None,
        };
        let now = with_recorded(self.timestamp_us, self.seed, || {
            let mut add = |rows| {
                digest.add(&rows);
                Ok(())
            };
            connection.execute_into(&statement.sql, &statement.params, limits, Some(&mut add))
        });
        let difference = match now {
            Err(error)
                if seen.error == Some(digest_error(&error)) && connection.in_transaction() =>
            {
                if let Some(failure) = failure {
                    failure.undo(connection)?;
                }
                return Ok(Outcome::default());
            }
            Err(error) if !matches!(error.kind(), ErrorKind::Sql | ErrorKind::Constraint) => {
                return Err(error);
            }
            Err(error) => format!("fail ({})", error.message()),
            Ok(_) if seen.error.is_some() => "succeed instead of failing".into(),
            Ok(now) if quorumlite_base::env::InjectedBug::SkipDigest.is_active() => return Ok(now),
            Ok(now) if seen.rows.is_some_and(|rows| rows != digest.finish(&now.rows)) => {
                "return different rows".into()
            }
            Ok(now) if seen.rows_affected.is_some_and(|count| count != now.rows_affected) => {
                "change a different number of rows".into()
            }
            Ok(now)
                if seen.last_insert_rowid.is_some_and(|rowid| rowid != now.last_insert_rowid) =>
            {
                "insert at a different rowid".into()
            }
            Ok(now) => return Ok(Outcome { rows: Rows::default(), bytes: 0, ..now }),
        };
        let tables = match &self.tables[..] {
            [] => String::new(),
            [table] => format!(" (table {table})"),
            tables => format!(" (tables {})", tables.join(", ")),
        };
        let message = format!(
            "a concurrent write conflicts: statement {number} of the transaction{tables} would now \
             {difference}. Nothing was applied: run the transaction again"
        );
        Err(Error::new(ErrorCode::Conflict, message))
    }
}
