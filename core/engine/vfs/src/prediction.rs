//! [`Prediction`]: whether a transaction that has just begun to read will write.
//!
//! SQLite asks for the write lock only after it has taken its snapshot, which is stale by the time
//! the lock is granted. So a transaction that will probably write takes the lock first.

use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use quorumlite_base::sql::{after_blanks, is_one_of, tokens};

use crate::api::Running;

/// Saturating counters, by a hash of a transaction's first statement. A write counts for more than
/// a read, because a needless lock costs less than a failed transaction.
static COUNTERS: [AtomicU8; 4096] = [const { AtomicU8::new(0) }; 4096];
const WRITE_WEIGHT: u8 = 2;
const MAX_COUNT: u8 = 3;

#[derive(Default)]
pub(crate) struct Prediction {
    pub(crate) writes: bool,
    /// SQLite runs `CREATE … IF NOT EXISTS` and `DROP … IF EXISTS` as reads if they have nothing to
    /// do. No commit confirms them then, so they need a current snapshot.
    pub(crate) changes_schema: bool,
    counter: Option<&'static AtomicU8>,
}

impl Prediction {
    /// `statement` is the one that begins the transaction.
    pub(crate) fn new(statement: Option<Running<'_>>) -> Prediction {
        let Some(Running { sql, is_read_only, is_in_transaction }) = statement else {
            return Prediction::default();
        };
        let text = after_blanks(str::from_utf8(sql).unwrap_or_default());
        let changes_schema = changes_schema(text);
        if !is_read_only {
            // `PRAGMA journal_mode` counts as a write, and many applications run it for each
            // connection.
            let writes =
                !tokens(text).next().is_some_and(|verb| verb.eq_ignore_ascii_case("PRAGMA"));
            return Prediction { writes, changes_schema, counter: None };
        }
        let counter = is_in_transaction.then(|| {
            // Without its digits, a statement with literal values is recognized again.
            let mut hasher = DefaultHasher::new();
            for part in sql.split(u8::is_ascii_digit) {
                hasher.write(part);
            }
            &COUNTERS[hasher.finish() as usize % COUNTERS.len()]
        });
        let writes = counter.is_some_and(|counter| counter.load(Relaxed) >= WRITE_WEIGHT);
        Prediction { writes, changes_schema, counter }
    }

    /// Records whether the transaction has written. Only the first call counts.
    pub(crate) fn learn(&mut self, has_written: bool) {
        if let Some(counter) = self.counter.take() {
            let count = counter.load(Relaxed);
            let count = if has_written { count + WRITE_WEIGHT } else { count.saturating_sub(1) };
            counter.store(count.min(MAX_COUNT), Relaxed);
        }
    }
}

/// `sql` must begin with its first keyword.
fn changes_schema(sql: &str) -> bool {
    let mut tokens = tokens(sql);
    let verb = tokens.next().unwrap_or_default();
    if verb.eq_ignore_ascii_case("CREATE") {
        return !is_one_of(tokens.next().unwrap_or_default(), &["TEMP", "TEMPORARY"]);
    }
    verb.eq_ignore_ascii_case("DROP")
}
