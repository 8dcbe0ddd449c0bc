//! [`StaleCaches`]: tracks connection caches that a rollback within a transaction leaves stale.
//!
//! Planner statistics and full-text options survive rollbacks. Clearing them reloads the whole
//! schema, so it is done only when needed: an import may skip 100,000 failing rows.
//!
//! Speculative execution and apply both use this type, so their costs and results match.

use quorumlite_base::statement::Statement;

use crate::policy::{analyze, fts_state};
use crate::sql::{begins_with, has_keyword};

#[derive(Debug, Default)]
pub(crate) struct StaleCaches {
    /// The caches are stale.
    due: bool,
    /// For each open savepoint, whether rolling it back makes the caches stale.
    savepoints: Vec<bool>,
}

impl StaleCaches {
    /// Opens a savepoint.
    pub(crate) fn savepoint(&mut self) {
        self.savepoints.push(false);
    }

    /// The number of open savepoints.
    pub(crate) fn depth(&self) -> usize {
        self.savepoints.len()
    }

    /// Releases the last savepoint, keeping its changes.
    pub(crate) fn release(&mut self) {
        let leaves_state = self.savepoints.pop().unwrap_or(false);
        self.note(leaves_state);
    }

    /// Rolls back and releases the last savepoint.
    pub(crate) fn roll_back(&mut self) {
        self.due |= self.savepoints.pop().unwrap_or(false);
    }

    /// Records that `statement` ran, and was rolled back if it `fails`.
    pub(crate) fn ran(&mut self, statement: &Statement, fails: bool) {
        let changes = analyze::changes(statement) || analyze::touches_statistics(statement);
        let sets_options = fts_state::may_set_options(&statement.sql);
        self.due |= changes || (fails && sets_options);
        self.note(changes || sets_options);
    }

    /// Whether the caches must be cleared before `statement` runs.
    pub(crate) fn is_due(&mut self, statement: &Statement) -> bool {
        self.due && !ignores_caches(&statement.sql) && std::mem::take(&mut self.due)
    }

    fn note(&mut self, leaves_state: bool) {
        if let Some(last) = self.savepoints.last_mut() {
            *last |= leaves_state;
        }
    }
}

/// Whether `sql` is independent of the planner's caches. Migrations run hundreds of these in a row.
fn ignores_caches(sql: &str) -> bool {
    let has = |word: &str| has_keyword(sql, word);
    begins_with(sql, &["CREATE"]) && !has("SELECT") && !has("VIRTUAL")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_due(caches: &mut StaleCaches) -> bool {
        caches.is_due(&"SELECT 1".into())
    }

    #[test]
    fn caches_are_cleared_only_when_stale() {
        let mut caches = StaleCaches::default();
        for (sql, when_it_works, when_it_fails) in [
            ("INSERT INTO t VALUES (1)", false, false),
            ("CREATE TABLE t(a)", true, true),
            ("INSERT INTO sqlite_stat1 VALUES ('t', NULL, '1')", true, true),
            ("INSERT INTO f(f, rank) VALUES ('secure-delete', 1)", false, true),
        ] {
            for (fails, expected) in [(false, when_it_works), (true, when_it_fails)] {
                caches.ran(&sql.into(), fails);
                assert_eq!(is_due(&mut caches), expected, "{sql}");
                assert!(!is_due(&mut caches));
            }
        }
    }

    #[test]
    fn a_savepoint_includes_nested_ones() {
        let mut caches = StaleCaches::default();
        caches.savepoint();
        caches.savepoint();
        caches.ran(&"ANALYZE".into(), false);
        assert!(is_due(&mut caches));
        caches.release();
        caches.roll_back();
        assert!(is_due(&mut caches));
        caches.savepoint();
        caches.ran(&"DELETE FROM t".into(), true);
        caches.roll_back();
        assert!(!is_due(&mut caches));
    }

    #[test]
    fn a_migration_clears_caches_once() {
        let mut caches = StaleCaches::default();
        for (sql, expected) in [
            ("CREATE TABLE t(a)", false),
            ("CREATE INDEX i ON t(a)", false),
            ("CREATE TABLE u AS SELECT * FROM t", true),
            ("CREATE UNIQUE INDEX j ON u(a)", false),
            ("INSERT INTO u VALUES (1)", true),
            ("INSERT INTO u VALUES (2)", false),
        ] {
            assert_eq!(caches.is_due(&sql.into()), expected, "{sql}");
            caches.ran(&sql.into(), false);
        }
    }
}
