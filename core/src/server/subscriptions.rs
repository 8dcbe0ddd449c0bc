//! Answers a client's calls about locks, feeds, keys and tables.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::FOREVER;
use quorumlite_base::error::Result;
use quorumlite_cluster::codec::malformed;
use quorumlite_system::Key;

use super::client::Client;
use crate::api::feed::reader::FeedReader;
use crate::api::feed::{catalog, reader};
use crate::api::lock::{LockHolder, release_abandoned, wait_until_free};
use crate::api::watch::find_written;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{
    Commits, FeedLag, FetchFeed, Holder, MAX_POLL_MARGIN, Names, ReadFeed, Records, Reply,
    SubscriptionCall, from_micros, unsupported,
};

pub(super) async fn handle(
    client: &Arc<Client>,
    call: SubscriptionCall,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let node = &client.node;
    let local = &client.local;
    let wait = local.timeout(timeout).saturating_sub(local.timeout(None).min(MAX_POLL_MARGIN));
    let body = match call.call.ok_or_else(unsupported)? {
        Call::LockHolder(name) => node.lock_holder(&name).await?.map(holder),
        Call::NextLockHolder(lock) => {
            node.next_lock_holder(&lock.name, lock.known).await?.map(holder)
        }
        Call::WaitUntilFree(lock) => {
            let left = from_micros(lock.left_us).min(FOREVER);
            wait_until_free(&node.backend, &lock.name, left).await?;
            None
        }
        Call::ReleaseAbandoned(name) => {
            release_abandoned(&node.backend, &name).await?;
            None
        }
        Call::Supervise(report) => Some(Body::SupervisorView(local.answer_supervisor(report)?)),
        Call::WrittenTables(find) => {
            Some(Body::WrittenTables(find_written(&node.backend, find).await?))
        }
        Call::CheckKey(check) => {
            let key = Key::from_bytes(&check.key).ok_or_else(|| malformed("a key"))?;
            local.check_key(&check.database, key).await.map(|()| None)?
        }
        Call::Databases(patterns) => {
            Some(Body::Names(Names { names: node.backend.find_databases(patterns.names).await? }))
        }
        Call::Feeds(_) => Some(Body::Records(Records::of(catalog::list_all(&node.backend).await?))),
        Call::FindFeed(name) => {
            Some(Body::Number(catalog::find_without_webhook(&node.backend, &name).await?.start))
        }
        Call::ReadFeed(ReadFeed { name, after }) => Some(Body::Commits(Commits::new(
            reader::read(&node.backend, local, &name, after, Some(wait)).await?,
        ))),
        Call::FetchFeed(FetchFeed { feed, token, after }) => {
            let reader = FeedReader::new(local, feed.unwrap_or_default())?;
            Some(Body::Commits(Commits::new(reader.fetch(token, after).await?)))
        }
        Call::FeedLag(FeedLag { feed, wait }) => {
            Some(Body::Number(FeedReader::new(local, feed.unwrap_or_default())?.lag(wait).await?))
        }
        Call::FeedEnded(feed) => {
            let Err(error) = FeedReader::new(local, feed)?.ended().await;
            return Err(error);
        }
    };
    Ok(Reply { body, ..Reply::default() })
}

fn holder(LockHolder { node_id, token }: LockHolder) -> Body {
    Body::Holder(Holder { node_id, token })
}
