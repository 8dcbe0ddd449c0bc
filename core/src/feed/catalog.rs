//! Creates, drops, resumes and lists feeds. [`Node`](crate::Node) documents these calls.

use std::time::Duration;

use quorumlite_base::changes::FeedOptions;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::status::FeedInfo;
use quorumlite_cluster::webhook;
use quorumlite_sqlite::feeds::FeedState;
use quorumlite_sqlite::{FEEDS_FEATURE_VERSION, feeds};

use crate::backend::{Backend, Route};
use crate::local::{LocalNode, ReadOptions, WriteOptions};
use crate::protocol::subscription_call::Call;
use crate::protocol::{Empty, FeedId, reply, unexpected};

/// How long copying the existing rows may take.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) async fn create(node: &Backend, name: &str, options: &FeedOptions) -> Result<()> {
    let statement = feeds::create(name, options, &cluster_id(node)?)?;
    if let Some(webhook) = &options.webhook {
        webhook::validate(webhook)?;
    }
    let mut timeout = None;
    if options.snapshot {
        // Without a quorum, fail after the usual timeout.
        let consistency = Some(Consistency::Acknowledged);
        let read = ReadOptions { consistency, ..ReadOptions::default() };
        node.query_with("SELECT 1".into(), read).await?;
        timeout = Some(node.timeout(None).max(SNAPSHOT_TIMEOUT));
    }
    execute(node, statement, timeout).await
}

pub(crate) async fn remove(node: &Backend, name: &str) -> Result<()> {
    execute(node, feeds::drop(name), None).await
}

pub(crate) async fn resume(node: &Backend, name: &str) -> Result<()> {
    execute(node, feeds::resume(name, &cluster_id(node)?), None).await
}

pub(crate) async fn acknowledge(node: &Backend, name: &str, position: u64) -> Result<()> {
    find_without_webhook(node, name).await?;
    execute(node, feeds::acknowledge(name, position, None), None).await
}

pub(crate) async fn list(node: &Backend) -> Result<Vec<FeedInfo>> {
    match node.route() {
        Route::Local(node) => {
            catch_up(node, node.consistency()).await?;
            Ok(node.core()?.reporter.feeds())
        }
        Route::Remote(node) => match node.look_up(Call::Feeds(Empty {})).await? {
            Some(reply::Body::Records(feeds)) => feeds.parse(),
            _ => Err(unexpected()),
        },
    }
}

/// Finds the feed `name`, even if another node has only just created it.
pub(super) async fn find(node: &LocalNode, name: &str) -> Result<FeedState> {
    // At `acknowledged`, every consumer would take a read lease and so slow down all writes.
    catch_up(node, Consistency::Linearizable).await?;
    let states = node.core()?.consensus.database().watch_feeds();
    let found = states.borrow().iter().find(|feed| feed.name == name).cloned();
    found.ok_or_else(|| feeds::unknown(name))
}

pub(crate) async fn find_without_webhook(node: &Backend, name: &str) -> Result<FeedId> {
    let node = match node.route() {
        Route::Local(node) => node,
        Route::Remote(node) => {
            return match node.look_up(Call::FindFeed(name.to_owned())).await? {
                Some(reply::Body::Number(start)) => Ok(FeedId { name: name.to_owned(), start }),
                _ => Err(unexpected()),
            };
        }
    };
    let feed = find(node, name).await?;
    if feed.webhook.is_some() {
        let message = format!("the feed {name:?} is consumed by its webhook: create another feed");
        return Err(Error::config("CONFIG_FEED", message));
    }
    Ok(FeedId { name: feed.name, start: feed.start })
}

fn cluster_id(node: &Backend) -> Result<String> {
    Ok(match node.route() {
        Route::Local(node) => node.core()?.replica.identity.cluster_hex(),
        Route::Remote(node) => node.last_link().owner().cluster_id.clone(),
    })
}

async fn catch_up(node: &LocalNode, consistency: Consistency) -> Result<()> {
    let options = ReadOptions { consistency: Some(consistency), ..ReadOptions::default() };
    let (core, read) = (node.core()?, node.begin_read(&options));
    read.cancel.unless(node.catch_up(core, &read, &options)).await.map(drop)
}

async fn execute(node: &Backend, statement: Statement, timeout: Option<Duration>) -> Result<()> {
    let version = node.database_settings().await?.feature_version;
    if version < FEEDS_FEATURE_VERSION {
        let message = format!(
            "feeds need feature version {FEEDS_FEATURE_VERSION}, but the cluster is at {version}: \
             upgrade all of its members"
        );
        return Err(Error::config("CONFIG_FEATURE", message));
    }
    node.write([statement].into(), WriteOptions { timeout, key: None }).await.map(drop)
}
