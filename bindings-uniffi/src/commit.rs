//! The commits and changes that a feed delivers.

use std::time::SystemTime;

use quorumlite::ChangeOp;

use crate::value::Value;

/// The changes of one transaction, or a chunk of a large one.
#[derive(Debug, Clone, PartialEq, uniffi::Record)]
pub struct Commit {
    /// The position in the feed.
    pub position: u64,
    /// The log index.
    pub index: u64,
    /// The commit time by the leader's clock.
    pub time: SystemTime,
    /// False if more chunks of this transaction follow.
    pub last: bool,
    /// Whether this content existed when the feed was created.
    pub snapshot: bool,
    /// The net changes, in an order in which they can be replayed.
    pub changes: Vec<Change>,
    /// The database that has changed.
    pub database: String,
    /// The name of the token that has made the changes.
    pub writer: Option<String>,
}

impl From<quorumlite::Commit> for Commit {
    fn from(commit: quorumlite::Commit) -> Self {
        let quorumlite::Commit { position, index, time, last, snapshot, changes, database, writer } =
            commit;
        let changes = changes.into_iter().map(Into::into).collect();
        Commit { position, index, time, last, snapshot, changes, database, writer }
    }
}

/// A change to one row, to the schema, or to a whole table.
#[derive(Debug, Clone, PartialEq, uniffi::Record)]
pub struct Change {
    /// The kind of change.
    pub op: ChangeOp,
    /// The table or view.
    pub table: String,
    /// The names of the values in `before` and `after`.
    pub columns: Vec<String>,
    /// The row before an update or delete.
    pub before: Option<Vec<Value>>,
    /// The row after an insert or update.
    pub after: Option<Vec<Value>>,
    /// The rowid of `before`.
    pub old_rowid: Option<i64>,
    /// The rowid of `after`.
    pub new_rowid: Option<i64>,
    /// Whether an update changed the row's key.
    pub key_changed: bool,
    /// The statement of a schema change.
    pub sql: Option<String>,
}

impl From<quorumlite::Change> for Change {
    fn from(change: quorumlite::Change) -> Self {
        Change {
            op: change.op,
            table: change.table.to_string(),
            columns: change.columns.to_vec(),
            before: change.before.map(|row| row.into_iter().map(Into::into).collect()),
            after: change.after.map(|row| row.into_iter().map(Into::into).collect()),
            old_rowid: change.old_rowid,
            new_rowid: change.new_rowid,
            key_changed: change.key_changed,
            sql: change.sql,
        }
    }
}
