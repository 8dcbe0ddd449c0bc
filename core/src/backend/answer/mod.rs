//! The node's side: [`answer`] runs each request, from this process or from a client.

mod admin;
pub(super) mod feeds;
mod locks;
mod outbox;
pub(super) mod supervisor;
mod tables;

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::Result;
use quorumlite_cluster::codec::malformed;
use quorumlite_pages::FILES_DATABASE;
use quorumlite_system::Key;

use self::feeds::FeedReader;
use super::Backend;
use super::request::{Answer, Request};
use crate::handle::write_queue::GroupSender;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{FeedLag, FetchFeed, Names, ReadFeed, Records, from_micros};
use crate::local::LocalNode;

/// Runs `request` on `node`, which is that of `backend`. For a client, that is the handle that the
/// server keeps for it.
///
/// A write must be polled with its caller's waker, by which `env::caller` knows that it may block.
/// Each kind of request has its own box, so that a write does not allocate the state of the others.
pub(super) fn answer<'a>(
    backend: &'a Backend,
    node: &'a LocalNode,
    request: Request<'a>,
) -> Boxed<'a, Result<Answer>> {
    match request {
        Request::CatchUp { level, options, after } => Answer::of(async move {
            node.catch_up(level, options, backend.required(level, after)).await.map(|()| None)
        }),
        Request::Write { database, writes, deadline } => boxed(async move {
            Ok(Answer::Written(node.core()?.send_group(database, writes, deadline).await))
        }),
        Request::Command { action, caller, deadline } => {
            boxed(
                async move { Ok(Answer::Written(vec![node.command(action, caller, deadline).await])) },
            )
        }
        Request::Resolve { id, deadline } => boxed(async move {
            Ok(Answer::Written(vec![node.core()?.writes.resolve(id, deadline).await]))
        }),
        Request::Outbox(call, timeout) => Answer::of(outbox::answer(backend, node, call, timeout)),
        Request::Subscription(call, wait) => boxed(subscription(backend, node, call, wait)),
        Request::Admin(call, timeout) => Answer::of(admin::answer(backend, node, call, timeout)),
    }
}

async fn subscription(
    backend: &Backend,
    node: &LocalNode,
    call: Call,
    wait: Option<Duration>,
) -> Result<Answer> {
    Ok(Answer::Body(match call {
        Call::LockHolder(name) => locks::holder(backend, node, &name).await?.map(Body::Holder),
        Call::NextLockHolder(lock) => {
            locks::next_holder(node, &lock.name, lock.known).await?.map(Body::Holder)
        }
        Call::WaitUntilFree(lock) => {
            let left = from_micros(lock.left_us).min(FOREVER);
            locks::wait_until_free(node, &lock.name, left).await.map(|()| None)?
        }
        Call::ReleaseAbandoned(name) => {
            locks::release_abandoned(backend, node, &name).await.map(|()| None)?
        }
        Call::Supervise(report) => Some(Body::SupervisorView(node.answer_supervisor(report)?)),
        Call::WrittenTables(find) => Some(Body::WrittenTables(tables::written(node, find).await?)),
        Call::CheckKey(check) => {
            let key = Key::from_bytes(&check.key).ok_or_else(|| malformed("a key"))?;
            node.check_key(&check.database, key).await.map(|()| None)?
        }
        Call::Databases(patterns) => {
            let catalog = node.core()?.consensus.store().select(&patterns.names);
            // The catalog can be ahead of the applied index, and later reads must find these.
            let newest = catalog.iter().map(|(_, state)| state.index).max();
            backend.advance_to(newest.unwrap_or(0));
            Some(Body::Names(Names { names: catalog.into_iter().map(|(name, _)| name).collect() }))
        }
        Call::HasDatabase(name) => {
            let state = node.core()?.consensus.store().state(&name);
            let exists = state.exists() && name != FILES_DATABASE;
            if exists {
                backend.advance_to(state.index);
            }
            Some(Body::Number(exists.into()))
        }
        Call::Feeds(_) => {
            backend.catch_up_at(None).await?;
            Some(Body::Records(Records::of(node.core()?.reporter.feeds())))
        }
        Call::FindFeed(name) => {
            Some(Body::Number(feeds::start_without_webhook(backend, node, &name).await?))
        }
        Call::ReadFeed(ReadFeed { name, after }) => {
            return feeds::read(backend, node, &name, after, wait).await.map(Answer::Commits);
        }
        Call::FetchFeed(FetchFeed { feed, token, after }) => {
            let reader = FeedReader::new(node, feed.unwrap_or_default())?;
            return reader.fetch(token, after).await.map(Answer::Commits);
        }
        Call::FeedLag(FeedLag { feed, wait }) => {
            Some(Body::Number(FeedReader::new(node, feed.unwrap_or_default())?.lag(wait).await?))
        }
        Call::FeedEnded(feed) => {
            let Err(error) = FeedReader::new(node, feed)?.ended().await;
            return Err(error);
        }
    }))
}
