//! Generated writes and schema changes, whose feed is consumed by each client in turn. The first
//! consumer creates the feed with a snapshot, while others write.

#[path = "../../../tests/sql/feeds/generator.rs"]
mod generator;

use std::time::Duration;

pub use generator::SCHEMA;
use quorumlite::{Consistency, ErrorKind, Feed, FeedOptions, Result, Statement};

use super::client::{self, Client};
use super::connection::Connection;
use super::histories;
use crate::invariants::feed_replay::{check_effects, content_queries};
use crate::rng;
use crate::trace::require;
use crate::world::world;

const NAME: &str = "mirror";
const REFUSALS: &[ErrorKind] = &[ErrorKind::Sql, ErrorKind::Constraint];
const CREATE_EFFECTS: &str = "CREATE TABLE IF NOT EXISTS effects(position)";

pub async fn step(client: &Client) -> Option<()> {
    let writer = client.expecting(REFUSALS);
    match rng::below(4) {
        0 if rng::one_in(4) => _ = tokio::join!(client.write("VACUUM"), consume(client)),
        0 => _ = writer.call("a generated transaction", transact(&writer)).await,
        1 => _ = tokio::join!(write(&writer), write(&writer), write(&writer)),
        _ => _ = tokio::join!(write(&writer), consume(client), write(&writer)),
    }
    Some(())
}

async fn write(client: &Client) {
    let batch = generator::batch(&mut rng::below);
    let what = batch.join("; ");
    _ = client.write_all(&what, batch.into_iter().map(Statement::from).collect()).await;
}

/// Runs a transaction with failed statements and savepoints.
async fn transact(client: &Client) -> Result<()> {
    let connection = Connection::begin(client, client::mode()).await?;
    for _ in 0..rng::within(1..=4) {
        connection.savepoint().await?;
        let sql = generator::statement(&mut rng::below);
        match client.call(&sql, connection.write(&sql, vec![().into()])).await {
            Err(error) if !REFUSALS.contains(&error.kind()) => return Err(error),
            _ => connection.end_savepoint(rng::one_in(3)).await?,
        }
    }
    if rng::one_in(8) { connection.rollback().await } else { connection.commit().await }
}

/// Opens a consumer. Also returns a position that was acknowledged before.
async fn open(client: &Client) -> Option<(Feed, u64)> {
    let acknowledged = histories().feed.acknowledged;
    if acknowledged == 0 {
        let tables = Some(generator::TABLES.map(String::from).to_vec());
        let options = FeedOptions { tables, snapshot: true, ..Default::default() };
        client.call("create the feed", client.node.create_feed(NAME, options)).await.ok()?;
    }
    Some((client.call("open the feed", client.node.feed(NAME)).await.ok()?, acknowledged))
}

/// Receives one commit, and returns its position.
async fn receive(client: &Client, feed: &Feed, after: u64, timeout: Duration) -> Option<u64> {
    let commit = client.call("the next commit", feed.next(Some(timeout))).await.ok()??;
    let position = commit.position;
    histories().feed.see(commit, after);
    world().count("feed-commits");
    Some(position)
}

/// Receives a few commits, and acknowledges some of them.
async fn consume(client: &Client) -> Option<()> {
    let (feed, mut position) = open(client).await?;
    for _ in 0..rng::within(1..=8) {
        let timeout = rng::millis(20..=200) + world().plan.latency * 4;
        position = receive(client, &feed, position, timeout).await?;
        if rng::one_in(2) {
            acknowledge(client, &feed, position).await?;
        }
    }
    feed.close().await;
    Some(())
}

/// Acknowledges alone, or twice at once with an effect that must apply only once: in batches, which
/// may share a commit, or in transactions, which a plain acknowledgement may overtake.
async fn acknowledge(client: &Client, feed: &Feed, position: u64) -> Option<()> {
    histories().feed.begin_acknowledgement(position);
    let what = format!("acknowledge {position}");
    if rng::one_in(2) {
        client.call(what, feed.ack(position)).await.ok()?;
    } else {
        let effect = format!("INSERT INTO effects VALUES ({position})");
        let batch = [CREATE_EFFECTS.into(), effect.into(), feed.ack_statement(position).ok()?];
        let attempt = || async {
            if rng::one_in(2) {
                return client.write_all(&what, batch.to_vec()).await.map(drop);
            }
            let transaction = client.node.begin(client::transaction())?;
            let work = async {
                transaction.execute_batch(batch.clone()).await?;
                let is_overtaken = rng::one_in(2) && feed.ack(position).await.is_ok();
                transaction.commit().await?;
                require!(
                    !is_overtaken,
                    "position {position} takes effect after it was acknowledged"
                );
                Ok(())
            };
            client.call(&what, work).await
        };
        let (first, second) = tokio::join!(attempt(), attempt());
        first.or(second).ok()?;
    }
    let deliveries = &mut histories().feed;
    deliveries.acknowledged = deliveries.acknowledged.max(position);
    Some(())
}

async fn newest_position(client: &Client) -> Option<u64> {
    client.read("SELECT 1", Consistency::Linearizable).await?;
    Some(client.call("list the feeds", client.node.feeds()).await.ok()?.first()?.position)
}

/// Acknowledges nothing, so that the final comparison of the replicas includes records.
pub async fn verify(client: &Client) -> Option<()> {
    let (feed, mut position) = open(client).await?;
    let newest = newest_position(client).await?;
    while histories().feed.position() < newest {
        position = receive(client, &feed, position, Duration::from_secs(5)).await?;
    }
    feed.close().await;
    let mut content = Vec::new();
    for sql in content_queries(&generator::TABLES) {
        let rows = client.read(&sql, Consistency::Linearizable).await?;
        content.push((sql, rows));
    }
    // A write that timed out may have been applied meanwhile.
    if newest_position(client).await? != newest {
        return None;
    }
    histories().feed.check(&content);
    client.write(CREATE_EFFECTS).await.ok()?;
    let repeated = "SELECT position FROM effects GROUP BY position HAVING count(*) > 1";
    check_effects(&client.numbers(repeated, Consistency::Linearizable).await?);
    Some(())
}
