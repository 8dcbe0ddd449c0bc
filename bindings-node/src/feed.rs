//! [`NativeFeed`]: the core's change feeds for JavaScript.

use std::time::UNIX_EPOCH;

use napi::bindgen_prelude::Object;
use napi_derive::napi;
use quorumlite::{Commit, Feed};

use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::ts;
use crate::value::{Integer, values};

/// The options of `createFeed`, described in `ts/changes.ts`.
#[napi(object, object_to_js = false)]
pub struct FeedOptions {
    pub tables: Option<Vec<String>>,
    pub snapshot: Option<bool>,
    pub max_bytes: Option<f64>,
    pub webhook: Option<Webhook>,
    pub databases: Option<Vec<String>>,
    pub lossy: Option<bool>,
}

/// See `Webhook` in `ts/changes.ts`.
#[napi(object, object_to_js = false)]
pub struct Webhook {
    pub url: String,
    pub credential: Option<String>,
    pub format: Option<String>,
}

fn webhook(from: Webhook) -> quorumlite::Result<quorumlite::Webhook> {
    let format = from.format.map(|name| name.parse()).transpose()?.unwrap_or_default();
    Ok(quorumlite::Webhook { url: from.url, credential: from.credential, format })
}

/// See `Node.createFeed` in `ts/node.ts`; likewise for the functions below.
#[napi]
pub fn create_feed(node: &NativeNode, name: String, o: FeedOptions, cancel: Cancel<'_>) -> Call {
    let node = node.node.clone();
    Call::detached(cancel, async move {
        let options = quorumlite::FeedOptions {
            tables: o.tables,
            snapshot: o.snapshot.unwrap_or_default(),
            max_bytes: o.max_bytes.map(|bytes| bytes as u64),
            webhook: o.webhook.map(webhook).transpose()?,
            databases: o.databases,
            lossy: o.lossy.unwrap_or_default(),
        };
        node.create_feed(&name, options).await
    })
}

#[napi]
pub fn open_feed(node: &NativeNode, name: String, cancel: Cancel<'_>) -> Call<NativeFeed> {
    let bigint = node.bigint;
    let node = node.node.clone();
    Call::abandoned(cancel, async move { Ok(NativeFeed { feed: node.feed(&name).await?, bigint }) })
}

/// The native side of a consumer. When garbage collected, it is closed.
#[napi]
pub struct NativeFeed {
    feed: Feed,
    bigint: bool,
}

#[napi]
impl NativeFeed {
    /// Resolves to the next commit, or to null after `timeout` seconds or `close`.
    #[napi]
    pub fn next(&self, timeout: Option<f64>) -> Call<Option<ts::NativeCommit>> {
        let feed = self.feed.clone();
        let bigint = self.bigint;
        Call::detached(None, async move {
            Ok(feed.next(seconds("timeout", timeout)?).await?.map(|next| commit(next, bigint)))
        })
    }

    /// See `Feed.ack` in `ts/feed.ts`.
    #[napi]
    pub fn ack(&self, position: f64, cancel: Cancel<'_>) -> Call {
        let feed = self.feed.clone();
        Call::detached(cancel, async move { feed.ack(position as u64).await })
    }

    #[napi]
    pub fn ack_statement(&self, position: f64) -> Call<String> {
        Call::now(|| Ok(self.feed.ack_statement(position as u64)?.sql))
    }

    /// Closes at once, and resolves when a standby can take over.
    #[napi]
    pub fn close(&self) -> Call {
        Call::finishing(self.feed.close())
    }
}

/// A `NativeCommit` of `ts/native-types.ts`.
fn commit(from: Commit, bigint: bool) -> Lazy {
    Lazy::new(move |env| {
        let mut changes = env.create_array(0)?;
        let mut columns = None;
        for change in &from.changes {
            let mut c = Object::new(env)?;
            c.set("op", change.op.as_str())?;
            c.set("table", &*change.table)?;
            c.set("before", change.before.as_deref().map(|row| values(row, bigint)))?;
            c.set("after", change.after.as_deref().map(|row| values(row, bigint)))?;
            c.set("oldRowid", change.old_rowid.map(|rowid| Integer(rowid, bigint)))?;
            c.set("newRowid", change.new_rowid.map(|rowid| Integer(rowid, bigint)))?;
            c.set("keyChanged", change.key_changed)?;
            c.set("sql", change.sql.as_deref())?;
            if columns.replace(&change.columns) != Some(&change.columns) {
                c.set("columns", change.columns.to_vec())?;
            }
            changes.insert(c)?;
        }
        let mut o = Object::new(env)?;
        o.set("position", from.position as f64)?;
        o.set("index", from.index as f64)?;
        o.set("time", from.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as f64)?;
        o.set("last", from.last)?;
        o.set("snapshot", from.snapshot)?;
        o.set("database", &*from.database)?;
        o.set("writer", from.writer.as_deref())?;
        o.set("changes", changes)?;
        Ok(o)
    })
}
