//! Creates, drops, resumes and lists feeds. [`Node`](crate::Node) documents these calls. Except for
//! [`create`], they take a feed's full name.

use std::time::Duration;

use quorumlite_base::changes::FeedOptions;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::status::FeedInfo;
use quorumlite_cluster::webhook;
use quorumlite_system::feeds;
use quorumlite_system::feeds::FeedState;

use crate::backend::{Backend, Route};
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{Empty, FeedId, body_of};
use crate::local::LocalNode;

/// How long copying the existing rows may take.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) async fn create(node: &Backend, name: &str, options: &FeedOptions) -> Result<()> {
    let action = feeds::create(name, &node.sql().database, options, &node.ids()?.1)?;
    if let Some(webhook) = &options.webhook {
        webhook::validate(webhook)?;
    }
    let mut timeout = None;
    if options.snapshot {
        // Without a quorum, fail after the usual timeout.
        node.catch_up_at(Some(Consistency::Linearizable)).await?;
        timeout = Some(node.timeout(None).max(SNAPSHOT_TIMEOUT));
    }
    node.command(action, node.deadline(timeout)).await
}

pub(crate) async fn remove(node: &Backend, name: &str) -> Result<()> {
    node.command(feeds::drop(name), node.deadline(None)).await
}

pub(crate) async fn resume(node: &Backend, name: &str) -> Result<()> {
    node.command(feeds::resume(name, &node.ids()?.1), node.deadline(None)).await
}

pub(crate) async fn acknowledge(node: &Backend, name: &str, position: u64) -> Result<()> {
    find_without_webhook(node, name).await?;
    node.command(feeds::acknowledge(name, position, None), node.deadline(None)).await
}

/// The feeds of the database of `node`.
pub(crate) async fn list(node: &Backend) -> Result<Vec<FeedInfo>> {
    let mut all = list_all(node).await?;
    all.retain(|feed| *feed.database == *node.sql().database);
    Ok(all)
}

pub(crate) async fn list_all(node: &Backend) -> Result<Vec<FeedInfo>> {
    match node.route() {
        Route::Local(local) => {
            node.catch_up_at(None).await?;
            Ok(local.core()?.reporter.feeds())
        }
        Route::Remote(node) => {
            body_of!(Records, node.look_up(Call::Feeds(Empty {})).await?)?.parse()
        }
    }
}

/// Finds the feed `name`, even if another node has only just created it.
pub(super) async fn find(backend: &Backend, node: &LocalNode, name: &str) -> Result<FeedState> {
    // At `acknowledged`, every consumer would take a read lease and so slow down all writes.
    backend.catch_up_at(Some(Consistency::Linearizable)).await?;
    let states = node.core()?.consensus.system_database().watch_feeds();
    let found = states.borrow().iter().find(|feed| feed.name == name).cloned();
    found.ok_or_else(|| feeds::unknown(name))
}

pub(crate) async fn find_without_webhook(backend: &Backend, name: &str) -> Result<FeedId> {
    let node = match backend.route() {
        Route::Local(node) => node,
        Route::Remote(node) => {
            let start = body_of!(Number, node.look_up(Call::FindFeed(name.to_owned())).await?)?;
            return Ok(FeedId { name: name.to_owned(), start });
        }
    };
    let feed = find(backend, node, name).await?;
    if feed.webhook.is_some() {
        let message = format!("the feed {name:?} is consumed by its webhook: create another feed");
        return Err(Error::new(ErrorCode::ConfigFeed, message));
    }
    Ok(FeedId { name: feed.name, start: feed.start })
}
