//! Answers a client's calls about locks, feeds and live queries.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::Result;
use quorumlite_cluster::consensus::codec::{rows_to_proto, statement_from_proto};

use super::client::Client;
use crate::feed::reader::FeedReader;
use crate::feed::{catalog, reader};
use crate::lock::{LockHolder, release_abandoned, wait_until_free};
use crate::protocol::reply::Body;
use crate::protocol::subscription_call::Call;
use crate::protocol::{
    Commits, FetchFeed, Holder, MAX_POLL_MARGIN, NextResult, OpenWatch, ReadFeed, Records, Reply,
    SubscriptionCall, WrittenTables, from_micros, unsupported,
};
use crate::watch::ServedQuery;

pub(super) async fn handle(
    client: &Arc<Client>,
    call: SubscriptionCall,
    timeout: Option<Duration>,
) -> Result<Reply> {
    // The replica may lack writes that the client made through an earlier owner.
    if client.is_ahead() {
        client.catch_up(timeout).await?;
    }
    let (node, local) = (&client.node, &client.local);
    let wait = local.timeout(timeout).saturating_sub(local.timeout(None).min(MAX_POLL_MARGIN));
    let body = match call.call.ok_or_else(unsupported)? {
        Call::DatabaseSettings(_) => Some(Body::DatabaseSettings(local.database_settings()?)),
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
        Call::Watch(OpenWatch { statement, resume }) => {
            let statement = statement_from_proto(statement.unwrap_or_default())?;
            let query = ServedQuery::open(local, &node.dispatcher, statement, resume).await?;
            return Ok(Reply { created: client.insert(Arc::new(query)), ..Reply::default() });
        }
        Call::NextResult(NextResult { watch, number, received }) => {
            let query = client.get::<ServedQuery>(watch)?;
            let rows = query.next(number, received, env::now() + wait).await?;
            rows.map(|rows| Body::Rows(rows_to_proto(&rows)))
        }
        Call::WrittenTables(find) => {
            let written = node.written_tables(find.after, find.wait).await?;
            let tables = written.tables.into_iter().collect();
            Some(Body::WrittenTables(WrittenTables { index: written.index, tables }))
        }
        Call::Feeds(_) => Some(Body::Records(Records::of(node.feeds().await?))),
        Call::FindFeed(name) => {
            Some(Body::Number(catalog::find_without_webhook(&node.backend, &name).await?.start))
        }
        Call::ReadFeed(ReadFeed { name, after }) => {
            Some(Body::Commits(Commits::new(reader::read(local, &name, after, Some(wait)).await?)))
        }
        Call::FetchFeed(FetchFeed { feed, token, after }) => {
            let reader = FeedReader::new(local, feed.unwrap_or_default())?;
            Some(Body::Commits(Commits::new(reader.fetch(token, after).await?)))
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
