//! Creates, drops, resumes and lists feeds. [`Node`](crate::Node) documents these calls. Except for
//! [`create`], they take a feed's full name.

use std::time::Duration;

use quorumlite_base::changes::FeedOptions;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::status::FeedInfo;
use quorumlite_cluster::webhook;
use quorumlite_system::feeds;

use crate::backend::Backend;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{Empty, FeedId, body_of};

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
    body_of!(Records, node.ask(Call::Feeds(Empty {}).into()).await?)?.parse()
}

pub(crate) async fn find_without_webhook(backend: &Backend, name: &str) -> Result<FeedId> {
    let start = body_of!(Number, backend.ask(Call::FindFeed(name.to_owned()).into()).await?)?;
    Ok(FeedId { name: name.to_owned(), start })
}
