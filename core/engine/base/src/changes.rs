//! The options of a change feed, and the commits that it delivers.

use std::sync::Arc;
use std::time::SystemTime;

use crate::value::Value;

/// The definition of a feed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeedOptions {
    /// The tables to report, which must exist. `None` means all, including future ones.
    pub tables: Option<Vec<String>>,
    /// Whether the feed starts with the existing schema and rows.
    pub snapshot: bool,
    /// The limit on unacknowledged changes, in bytes; 1 GiB by default. A write that would exceed
    /// it fails with `BUSY_FEED_FULL`.
    pub max_bytes: Option<u64>,
    /// Where the cluster sends the changes.
    pub webhook: Option<Webhook>,
    /// Names or patterns, such as `users/*`, of the databases to follow, including future ones.
    /// `None` means the database of the handle. Only `main` can have such a feed, and its `tables`
    /// need not exist.
    pub databases: Option<Vec<String>>,
    /// Whether such a write succeeds instead, and the feed is lost with all its changes.
    pub lossy: bool,
}

/// An HTTP endpoint that receives the changes of a feed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Webhook {
    /// An `http` or `https` URL.
    pub url: String,
    /// The name of the signing secret in each node's `credentials` option.
    pub credential: Option<String>,
    /// The format of the request body.
    pub format: WebhookFormat,
}

/// The JSON format of a webhook request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum WebhookFormat {
    /// The format of rqlite's change data capture.
    #[default]
    Rqlite,
    /// Debezium's change events.
    Debezium,
}

enum_names!(WebhookFormat, ConfigFeed, "webhook format" {
    Rqlite = "rqlite",
    Debezium = "debezium",
});

/// The changes of one transaction, or a chunk of about 256 KiB of a larger one.
#[derive(Debug, Clone, PartialEq)]
pub struct Commit {
    /// The position in the feed, below 2^53. Positions are consecutive, and a feed that is dropped
    /// and created again does not reuse them.
    pub position: u64,
    /// The log index. Several transactions can share one.
    pub index: u64,
    /// The commit time by the leader's clock.
    pub time: SystemTime,
    /// False if more chunks of this transaction follow.
    pub last: bool,
    /// Whether these are the schema and rows that existed when the feed was created.
    pub snapshot: bool,
    /// The net changes, in an order in which they can be applied to a copy. Never empty.
    pub changes: Vec<Change>,
    /// The database that has changed.
    pub database: String,
    /// The name of the token that has made all of the changes. `None` for a member, for a snapshot,
    /// and for a commit from before all members had version 0.5.
    pub writer: Option<String>,
}

/// A change to one row, to the schema, or to a whole table.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    /// The kind of change.
    pub op: ChangeOp,
    /// The table or view, spelled as in the schema.
    pub table: Arc<str>,
    /// The names of the values in `before` and `after`. Virtual generated columns are omitted.
    pub columns: Arc<[String]>,
    /// The row before an update or delete. Text that is not valid UTF-8 is given as a BLOB.
    pub before: Option<Vec<Value>>,
    /// The row after an insert or update.
    pub after: Option<Vec<Value>>,
    /// The rowid of `before`; `None` in a WITHOUT ROWID table.
    pub old_rowid: Option<i64>,
    /// The rowid of `after`; `None` in a WITHOUT ROWID table.
    pub new_rowid: Option<i64>,
    /// Whether an update changed the primary key, or the rowid of a table without one.
    pub key_changed: bool,
    /// The statement of a schema change.
    pub sql: Option<String>,
}

/// The kind of a [`Change`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ChangeOp {
    /// A row was inserted.
    Insert,
    /// A row has other values than before the commit.
    Update,
    /// A row was deleted.
    Delete,
    /// The schema changed. Running [`Change::sql`] makes the same change to a copy.
    Schema,
    /// Rows changed that cannot be reported. Read the table again.
    Reset,
}

enum_names!(ChangeOp {
    Insert = "insert",
    Update = "update",
    Delete = "delete",
    Schema = "schema",
    Reset = "reset",
});
