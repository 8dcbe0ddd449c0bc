//! [`NativeFeed`]: the core's change feeds for JavaScript.

use std::str::FromStr;
use std::time::UNIX_EPOCH;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::{Commit, Feed, Value, WebhookFormat};

use crate::config::seconds;
use crate::generated::FeedInfo;
use crate::node::NativeNode;
use crate::operation::{Cancel, OnCancel, guarded, outcome, start};
use crate::outcome::{Success, given};
use crate::value::{Integer, JsSqlValue};

/// The options of `createFeed`, described in `ts/changes.ts`.
#[napi(object, object_to_js = false)]
pub struct FeedOptions {
    pub tables: Option<Vec<String>>,
    pub snapshot: Option<bool>,
    pub max_bytes: Option<f64>,
    pub webhook: Option<Webhook>,
}

/// See `Webhook` in `ts/changes.ts`.
#[napi(object, object_to_js = false)]
pub struct Webhook {
    pub url: String,
    pub credential: Option<String>,
    pub format: Option<String>,
}

fn webhook(from: Webhook) -> quorumlite::Result<quorumlite::Webhook> {
    let format =
        from.format.as_deref().map(WebhookFormat::from_str).transpose()?.unwrap_or_default();
    Ok(quorumlite::Webhook { url: from.url, credential: from.credential, format })
}

/// See `Node.createFeed` in `ts/node.ts`; likewise for the functions below.
#[napi]
pub fn create_feed<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    options: FeedOptions,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let node = node.node.clone();
    start(env, false, cancel, OnCancel::Detach, async move {
        let options = quorumlite::FeedOptions {
            tables: options.tables,
            snapshot: options.snapshot.unwrap_or_default(),
            max_bytes: options.max_bytes.map(|bytes| bytes as u64),
            webhook: options.webhook.map(webhook).transpose()?,
        };
        node.create_feed(&name, options).await.map(|()| Success::Done)
    })
}

#[napi]
pub fn drop_feed<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let node = node.node.clone();
    let work = async move { node.drop_feed(&name).await.map(|()| Success::Done) };
    start(env, false, cancel, OnCancel::Detach, work)
}

#[napi]
pub fn resume_feed<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let node = node.node.clone();
    let work = async move { node.resume_feed(&name).await.map(|()| Success::Done) };
    start(env, false, cancel, OnCancel::Detach, work)
}

#[napi]
pub fn feeds<'e>(env: &'e Env, node: &NativeNode, cancel: Cancel<'_>) -> Result<Object<'e>> {
    let node = node.node.clone();
    start(env, false, cancel, OnCancel::Abandon, async move {
        let feeds: Vec<_> = node.feeds().await?.into_iter().map(FeedInfo::from).collect();
        Ok(Success::custom(move |env, _| given(env, feeds)))
    })
}

/// Resolves to a `NativeFeed`.
#[napi]
pub fn open_feed<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let (bigint, node) = (node.bigint, node.node.clone());
    start(env, bigint, cancel, OnCancel::Abandon, async move {
        let feed = node.feed(&name).await?;
        Ok(Success::custom(move |env, bigint| given(env, NativeFeed { feed, bigint })))
    })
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
    pub fn next<'e>(&self, env: &'e Env, timeout: Option<f64>) -> Result<Object<'e>> {
        let feed = self.feed.clone();
        start(env, self.bigint, None, OnCancel::Detach, async move {
            let next = feed.next(seconds("timeout", timeout)?).await?;
            let Some(next) = next else { return Ok(Success::Done) };
            Ok(Success::custom(move |env, bigint| given(env, commit(env, &next, bigint)?)))
        })
    }

    /// See `Feed.ack` in `ts/feed.ts`.
    #[napi]
    pub fn ack<'e>(&self, env: &'e Env, position: f64, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let feed = self.feed.clone();
        let work = async move { feed.ack(position as u64).await.map(|()| Success::Done) };
        start(env, false, cancel, OnCancel::Detach, work)
    }

    /// `{ value }` or `{ failure }`, not a promise.
    #[napi]
    pub fn ack_statement<'e>(&self, env: &'e Env, position: f64) -> Result<Object<'e>> {
        let statement = guarded(|| self.feed.ack_statement(position as u64));
        outcome(env, false, statement.map(|statement| Success::Text(statement.sql)))
    }

    /// Closes at once, and resolves when a standby can take over.
    #[napi]
    pub fn close<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let released = self.feed.close();
        start(env, false, None, OnCancel::Detach, async move {
            released.await;
            Ok(Success::Done)
        })
    }
}

fn row(values: &[Value], bigint: bool) -> Vec<JsSqlValue<'_>> {
    values.iter().map(|value| JsSqlValue(value, bigint)).collect()
}

/// A `NativeCommit` of `ts/native.ts`.
fn commit<'e>(env: &'e Env, from: &Commit, bigint: bool) -> Result<Object<'e>> {
    let mut changes = env.create_array(0)?;
    let mut columns = None;
    for change in &from.changes {
        let mut c = Object::new(env)?;
        c.set("op", change.op.as_str())?;
        c.set("table", &*change.table)?;
        c.set("before", change.before.as_deref().map(|values| row(values, bigint)))?;
        c.set("after", change.after.as_deref().map(|values| row(values, bigint)))?;
        c.set("oldRowid", change.old_rowid.map(|rowid| Integer(rowid, bigint)))?;
        c.set("newRowid", change.new_rowid.map(|rowid| Integer(rowid, bigint)))?;
        c.set("keyChanged", change.key_changed)?;
        c.set("sql", change.sql.as_deref())?;
        if columns != Some(&change.columns) {
            columns = Some(&change.columns);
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
    o.set("changes", changes)?;
    Ok(o)
}
