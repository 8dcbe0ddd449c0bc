//! [`StaleCaches`]: what a transaction takes back of itself, and a connection remembers all the same.
//!
//! The planner keeps statistics and full-text indexes keep options in memory, where no rollback reaches them. So the
//! connection has to forget everything before the next statement that may ask for it. That takes as long as reading
//! the whole schema, and an import may pass over a hundred thousand rows that fail: these leave nothing behind.
//!
//! The same on trial and when the transaction is applied, so that both cost the same and see the same.

use quorumlite_base::statement::Statement;

use crate::policy::{analyze, fts_state};
use crate::sql::{begins_with, has_keyword};

/// See the module's documentation.
#[derive(Debug, Default)]
pub struct StaleCaches {
    /// There is something to forget.
    due: bool,
    /// For each savepoint that is open, whether something is once it is taken back.
    savepoints: Vec<bool>,
}

impl StaleCaches {
    /// A savepoint begins.
    pub fn savepoint(&mut self) {
        self.savepoints.push(false);
    }

    /// The last savepoint ends, and what was done since stays.
    pub fn release(&mut self) {
        let lasts = self.savepoints.pop().unwrap_or(false);
        self.note(lasts);
    }

    /// The last savepoint is taken back, and ends.
    pub(crate) fn returns(&mut self) {
        self.due |= self.savepoints.pop().unwrap_or(false);
    }

    /// `statement` has run; `fails`: and was taken back.
    pub(crate) fn ran(&mut self, statement: &Statement, fails: bool) {
        let changes = analyze::changes(statement) || analyze::is_about_statistics(statement);
        let sets_options = fts_state::may_set_options(&statement.sql);
        self.due |= changes || (fails && sets_options);
        self.note(changes || sets_options);
    }

    /// Whether the connection has to forget everything now, before `statement` runs.
    pub fn is_due(&mut self, statement: &Statement) -> bool {
        self.due && !asks_nothing(&statement.sql) && std::mem::take(&mut self.due)
    }

    fn note(&mut self, lasts: bool) {
        if let Some(last) = self.savepoints.last_mut() {
            *last |= lasts;
        }
    }
}

/// Whether `sql` is carried out alike whatever the planner knows: a migration makes hundreds of tables and indexes, one
/// after the other.
fn asks_nothing(sql: &str) -> bool {
    let has = |word: &str| has_keyword(sql, word);
    begins_with(sql, &["CREATE"]) && !has("SELECT") && !has("VIRTUAL")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_due(undone: &mut StaleCaches) -> bool {
        undone.is_due(&"SELECT 1".into())
    }

    #[test]
    fn only_what_outlives_a_rollback_is_to_be_forgotten() {
        let mut undone = StaleCaches::default();
        for (sql, when_it_works, when_it_fails) in [
            ("INSERT INTO t VALUES (1)", false, false),
            ("CREATE TABLE t(a)", true, true),
            ("INSERT INTO sqlite_stat1 VALUES ('t', NULL, '1')", true, true),
            ("INSERT INTO f(f, rank) VALUES ('secure-delete', 1)", false, true),
        ] {
            for (fails, expected) in [(false, when_it_works), (true, when_it_fails)] {
                undone.ran(&sql.into(), fails);
                assert_eq!(is_due(&mut undone), expected, "{sql}");
                assert!(!is_due(&mut undone));
            }
        }
    }

    #[test]
    fn a_savepoint_answers_for_those_within_it() {
        let mut undone = StaleCaches::default();
        undone.savepoint();
        undone.savepoint();
        undone.ran(&"ANALYZE".into(), false);
        assert!(is_due(&mut undone));
        undone.release();
        undone.returns();
        assert!(is_due(&mut undone));
        undone.savepoint();
        undone.ran(&"DELETE FROM t".into(), true);
        undone.returns();
        assert!(!is_due(&mut undone));
    }

    #[test]
    fn a_migration_forgets_once() {
        let mut undone = StaleCaches::default();
        for (sql, expected) in [
            ("CREATE TABLE t(a)", false),
            ("CREATE INDEX i ON t(a)", false),
            ("CREATE TABLE u AS SELECT * FROM t", true),
            ("CREATE UNIQUE INDEX j ON u(a)", false),
            ("INSERT INTO u VALUES (1)", true),
            ("INSERT INTO u VALUES (2)", false),
        ] {
            assert_eq!(undone.is_due(&sql.into()), expected, "{sql}");
            undone.ran(&sql.into(), false);
        }
    }
}
