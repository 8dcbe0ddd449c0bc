//! [`Counters`]: a session's `last_insert_rowid()`, `changes()` and `total_changes()`.
//!
//! A counter that is read in a transaction must have the same value at commit, so they are
//! evaluated lazily.

use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{ChangeCounters, identifier, mentions, tokens};

use crate::transaction::TransactionResult;

#[derive(Debug, Default)]
pub(super) struct Counters {
    /// The final values from before the `open` writes.
    settled: ChangeCounters,
    /// The writes whose counters may still change.
    open: Vec<TransactionResult>,
}

impl From<ChangeCounters> for Counters {
    fn from(settled: ChangeCounters) -> Counters {
        Counters { settled, open: Vec::new() }
    }
}

impl Counters {
    /// The values, unless some may still change. This marks none as read.
    pub(super) fn final_values(&self) -> Option<ChangeCounters> {
        self.open.is_empty().then_some(self.settled)
    }

    /// Records an INSERT, UPDATE or DELETE.
    pub(super) fn wrote(&mut self, result: &TransactionResult) {
        self.open.push(result.without_rows());
        // They stay provisional only in an optimistic transaction.
        if self.open.iter().all(TransactionResult::is_settled) {
            self.settle();
        }
    }

    /// Makes the values final.
    pub(super) fn settle(&mut self) {
        if !self.open.is_empty() {
            self.settled = self.now();
            self.open.clear();
        }
    }

    pub(super) fn now(&self) -> ChangeCounters {
        ChangeCounters {
            last_insert_rowid: self.last_insert_rowid(),
            changes: self.changes(),
            total_changes: self.total_changes(),
        }
    }

    /// Substitutes values for calls that depend on session state, which replicas lack:
    /// `total_changes()`, and `changes()` before the transaction's first write. No rows may change
    /// between this call and the statement.
    pub(super) fn substitute(&self, statement: &mut Statement) -> Replaced {
        let sql = &statement.sql;
        if !mentions(sql, "changes") {
            return Replaced::default();
        }
        // After a successful write in the transaction, leave `changes()` to SQL to avoid conflicts.
        let is_settled = self.open.last().is_none_or(TransactionResult::is_settled);
        let number = |token: &str| match &*name_in(token) {
            "total_changes" => Some(self.total_changes()),
            "changes" if is_settled => Some(self.changes()),
            _ => None,
        };
        let at = |token: &str| token.as_ptr().addr() - sql.as_ptr().addr();
        let (mut text, mut copied, mut replaced) = (String::new(), 0, Vec::new());
        let mut before = ["", ""];
        for token in tokens(sql) {
            let [name, open] = before;
            before = [open, token];
            if (open, token) == ("(", ")")
                && let Some(number) = number(name)
            {
                // A bare number would name a column in ORDER BY.
                let sum = format!("(0+{number}/*{}*/)", replaced.len());
                text += &sql[copied..at(name)];
                text += &sum;
                copied = at(token) + 1;
                replaced.push((sum, sql[at(name)..copied].to_owned()));
            }
        }
        if copied > 0 {
            text += &sql[copied..];
            statement.sql = text;
        }
        Replaced(replaced)
    }

    /// The counters that `sql` mentions; the others are 0.
    pub(super) fn named_in(&self, sql: &str) -> ChangeCounters {
        let mut counted = ChangeCounters::default();
        if !mentions(sql, "changes") && !mentions(sql, "last_insert_rowid") {
            return counted;
        }
        for token in tokens(sql) {
            match &*name_in(token) {
                "last_insert_rowid" => counted.last_insert_rowid = self.last_insert_rowid(),
                "changes" => counted.changes = self.changes(),
                "total_changes" => counted.total_changes = self.total_changes(),
                _ => {}
            }
        }
        counted
    }

    pub(super) fn last_insert_rowid(&self) -> i64 {
        let inserted = self.open.iter().rev().map(TransactionResult::last_insert_rowid);
        inserted.into_iter().find(|rowid| *rowid != 0).unwrap_or(self.settled.last_insert_rowid)
    }

    pub(super) fn changes(&self) -> u64 {
        self.open.last().map_or(self.settled.changes, TransactionResult::rows_affected)
    }

    pub(super) fn total_changes(&self) -> u64 {
        let open: u64 = self.open.iter().map(|r| r.rows_affected() + r.indirect_changes()).sum();
        self.settled.total_changes + open
    }
}

/// `token` as a lower-case function name, or empty if it cannot be one.
fn name_in(token: &str) -> String {
    identifier(token).filter(|_| !token.starts_with('\'')).unwrap_or_default().to_ascii_lowercase()
}

/// The expressions that [`Counters::substitute`] inserted, each with the call it replaced.
#[derive(Default)]
pub(super) struct Replaced(Vec<(String, String)>);

impl Replaced {
    /// Restores the result's original column names.
    pub(super) fn restore(&self, result: &mut TransactionResult) {
        if self.0.is_empty() {
            return;
        }
        let restore = |name: String, (sum, call): &(String, String)| name.replace(sum, call);
        result.rename_columns(|name| self.0.iter().fold(name.to_owned(), restore));
    }
}
