//! The messages for feeds, and their conversions. The rules of [`super::wire`] apply.

use std::time::{Duration, UNIX_EPOCH};

use prost::Message;
use quorumlite_base::changes::{Change, ChangeOp, Commit, FeedOptions, Webhook};
use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use quorumlite_cluster::consensus::codec::{malformed, value_from_proto, value_to_proto};
use quorumlite_cluster::proto;

use super::generated::FeedInfo;

#[derive(Clone, PartialEq, Message)]
pub(super) struct FeedDefinition {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bool, tag = "2")]
    all_tables: bool,
    #[prost(string, repeated, tag = "3")]
    tables: Vec<String>,
    #[prost(bool, tag = "4")]
    snapshot: bool,
    #[prost(uint64, optional, tag = "5")]
    max_bytes: Option<u64>,
    #[prost(message, optional, tag = "6")]
    webhook: Option<WireWebhook>,
}

#[derive(Clone, PartialEq, Message)]
struct WireWebhook {
    #[prost(string, tag = "1")]
    url: String,
    #[prost(string, optional, tag = "2")]
    credential: Option<String>,
    #[prost(string, tag = "3")]
    format: String,
}

impl FeedDefinition {
    pub(super) fn new(name: &str, options: FeedOptions) -> FeedDefinition {
        let FeedOptions { tables, snapshot, max_bytes, webhook } = options;
        FeedDefinition {
            name: name.to_owned(),
            all_tables: tables.is_none(),
            tables: tables.unwrap_or_default(),
            snapshot,
            max_bytes,
            webhook: webhook.map(|Webhook { url, credential, format }| WireWebhook {
                url,
                credential,
                format: format.as_str().to_owned(),
            }),
        }
    }

    pub(super) fn options(&self) -> Result<FeedOptions> {
        let webhook = self.webhook.clone().map(|WireWebhook { url, credential, format }| {
            format.parse().map(|format| Webhook { url, credential, format })
        });
        Ok(FeedOptions {
            tables: (!self.all_tables).then(|| self.tables.clone()),
            snapshot: self.snapshot,
            max_bytes: self.max_bytes,
            webhook: webhook.transpose()?,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Feeds {
    #[prost(message, repeated, tag = "1")]
    pub feeds: Vec<FeedInfo>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Commits {
    #[prost(message, repeated, tag = "1")]
    pub commits: Vec<WireCommit>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WireCommit {
    #[prost(uint64, tag = "1")]
    position: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    /// Since the Unix epoch.
    #[prost(uint64, tag = "3")]
    time_us: u64,
    #[prost(bool, tag = "4")]
    last: bool,
    #[prost(bool, tag = "5")]
    snapshot: bool,
    #[prost(message, repeated, tag = "6")]
    changes: Vec<WireChange>,
}

impl WireCommit {
    pub(super) fn new(commit: Commit) -> WireCommit {
        let Commit { position, index, time, last, snapshot, changes } = commit;
        let time_us = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
        let changes = changes.into_iter().map(WireChange::new).collect();
        WireCommit { position, index, time_us, last, snapshot, changes }
    }

    pub(super) fn into_commit(self) -> Result<Commit> {
        let WireCommit { position, index, time_us, last, snapshot, changes } = self;
        let time = UNIX_EPOCH + Duration::from_micros(time_us);
        let changes = changes.into_iter().map(WireChange::into_change).collect::<Result<_>>()?;
        Ok(Commit { position, index, time, last, snapshot, changes })
    }
}

/// A table has at least one column, so an empty `before` or `after` means that there is no row.
#[derive(Clone, PartialEq, Message)]
struct WireChange {
    #[prost(string, tag = "1")]
    op: String,
    #[prost(string, tag = "2")]
    table: String,
    #[prost(string, repeated, tag = "3")]
    columns: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    before: Vec<proto::Value>,
    #[prost(message, repeated, tag = "5")]
    after: Vec<proto::Value>,
    #[prost(sint64, optional, tag = "6")]
    old_rowid: Option<i64>,
    #[prost(sint64, optional, tag = "7")]
    new_rowid: Option<i64>,
    #[prost(bool, tag = "8")]
    key_changed: bool,
    #[prost(string, optional, tag = "9")]
    sql: Option<String>,
}

impl WireChange {
    fn new(change: Change) -> WireChange {
        let row = |row: Option<Vec<Value>>| row.iter().flatten().map(value_to_proto).collect();
        WireChange {
            op: change.op.as_str().to_owned(),
            table: change.table.to_string(),
            columns: change.columns.to_vec(),
            before: row(change.before),
            after: row(change.after),
            old_rowid: change.old_rowid,
            new_rowid: change.new_rowid,
            key_changed: change.key_changed,
            sql: change.sql,
        }
    }

    fn into_change(self) -> Result<Change> {
        use ChangeOp::{Delete, Insert, Reset, Schema, Update};
        let op =
            [Insert, Update, Delete, Schema, Reset].into_iter().find(|op| op.as_str() == self.op);
        let row = |row: Vec<proto::Value>| {
            (!row.is_empty()).then(|| row.into_iter().map(value_from_proto).collect())
        };
        Ok(Change {
            op: op.ok_or_else(|| malformed("a change"))?,
            table: self.table.into(),
            columns: self.columns.into(),
            before: row(self.before),
            after: row(self.after),
            old_rowid: self.old_rowid,
            new_rowid: self.new_rowid,
            key_changed: self.key_changed,
            sql: self.sql,
        })
    }
}
