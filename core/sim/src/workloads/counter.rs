//! A monotonic counter, which shows how recent each read is. Every run has its table, because
//! faults and invariants use it too.

use std::time::Duration;

use quorumlite::{Consistency, Node, ReadOptions, Result, SessionOptions};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::client::{self, Client};
use super::connection::Connection;
use super::histories;
use crate::invariants::{fresh_reads, refused_reads};
use crate::rng;
use crate::world::world;

pub const SCHEMA: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS counter(id INTEGER PRIMARY KEY, n)",
    "INSERT OR IGNORE INTO counter VALUES (0, 0)",
];

pub const READ: &str = "SELECT n FROM counter";
pub const INCREMENT: &str = "UPDATE counter SET n = n + 1 RETURNING n";

pub(super) async fn step(client: &Client) -> Option<()> {
    match rng::below(10) {
        0 | 1 => _ = increment(client).await?,
        2 | 3 => read(client, client::consistency()).await?,
        4 | 5 => _ = tokio::join!(increment(client), poll(client)),
        6 => _ = increment_with_lock(client, client::timeout(), client::random_pause()).await,
        7 => read_acknowledged(client).await?,
        8 => read_pipelined(client).await?,
        _ => refused_reads::check_counted(&client.node)?,
    }
    read(client, Consistency::Session).await
}

/// Increments the counter with a single write, and returns its new value. The table must exist.
pub async fn increment(client: &Client) -> Option<i64> {
    let floor = client.seen.floor();
    let result = client.write(INCREMENT).await.ok()?;
    let count = client::numbers(&result.rows)[0];
    client.seen.check(floor + 1, count);
    histories().increments.acknowledge(count);
    histories().indexes.see_write(count, result.index);
    Some(count)
}

/// Reads the counter and writes the next value in an IMMEDIATE transaction. Each statement may wait
/// for `timeout`. The table must exist on this node.
pub async fn increment_with_lock(
    client: &Client,
    timeout: Duration,
    before_commit: impl Future<Output = ()>,
) -> Result<()> {
    let transaction = async {
        let options = SessionOptions { timeout: Some(timeout), ..Default::default() };
        let session = client.node.session(options)?;
        session.execute(format!("PRAGMA busy_timeout = {}", timeout.as_millis()), ()).await?;
        session.execute("BEGIN IMMEDIATE", ()).await?;
        let count = client::numbers(session.execute(READ, ()).await?.rows())[0] + 1;
        session.execute(format!("UPDATE counter SET n = {count}"), ()).await?;
        before_commit.await;
        session.execute("COMMIT", ()).await.map(|_| count)
    };
    let count = client.call("increment with the write lock", transaction).await?;
    client.seen.raise(count);
    histories().increments.acknowledge(count);
    Ok(())
}

/// Reads the counter, sometimes in a read-only transaction, and checks the guarantees of `level`.
pub async fn read(client: &Client, level: Consistency) -> Option<()> {
    let floor = client.seen.floor();
    let acknowledged = histories().increments.latest();
    let count = if rng::one_in(4) {
        let what = format!("{READ} in a transaction ({})", level.as_str());
        let rows = async { Connection::snapshot(client, level)?.read(READ).await };
        client::numbers(&client.call(what, rows).await.ok()?)[0]
    } else {
        client.numbers(READ, level).await?[0]
    };
    // A read at `none` may be stale, but later session reads must not be older.
    client.seen.check(if level == Consistency::None { 0 } else { floor }, count);
    if matches!(level, Consistency::Acknowledged | Consistency::Linearizable) {
        fresh_reads::check(level, acknowledged, count);
    }
    let index = client.node.session(SessionOptions::default()).ok()?.index();
    histories().indexes.see_read(count, index);
    Some(())
}

/// Reads repeatedly for about as long as a write takes, so that some reads overlap its commit.
async fn poll(client: &Client) -> Option<()> {
    let plan = &world().plan;
    let level = rng::pick(&[Consistency::Session, Consistency::Acknowledged]);
    for _ in 0..6 {
        sleep(rng::up_to((plan.latency * 2 + plan.sync + plan.apply) / 2)).await;
        read(client, level).await?;
    }
    Some(())
}

/// Reads as a compatibility layer does by default.
async fn read_acknowledged(client: &Client) -> Option<()> {
    let level = Consistency::Acknowledged;
    let acknowledged = histories().increments.latest();
    let begin = rng::pick(&[None, Some("BEGIN"), Some("BEGIN IMMEDIATE")]);
    fresh_reads::check(level, acknowledged, read_in_session(client, level, begin).await?);
    Some(())
}

/// Takes the write lock directly after an increment, and so reads a value that is not committed
/// yet. Once the reader's own COMMIT has succeeded, session reads must see that value.
async fn read_pipelined(client: &Client) -> Option<()> {
    let (locked, is_locked) = oneshot::channel();
    let before_commit = async move {
        _ = locked.send(());
        sleep(rng::millis(1..=5)).await;
    };
    let reader = async {
        is_locked.await.ok()?;
        let seen = read_in_session(client, Consistency::Session, Some("BEGIN IMMEDIATE")).await?;
        let count = client.numbers(READ, Consistency::Session).await?[0];
        client.seen.check(seen, count);
        Some(())
    };
    let writer = increment_with_lock(client, client::timeout(), before_commit);
    let (_, result) = tokio::join!(writer, reader);
    result
}

/// Reads the counter in a new session, between `begin` and COMMIT if `begin` is given.
async fn read_in_session(
    client: &Client,
    level: Consistency,
    begin: Option<&'static str>,
) -> Option<i64> {
    let work = async {
        let options = SessionOptions { consistency: Some(level), ..Default::default() };
        let session = client.node.session(options)?;
        let Some(begin) = begin else { return session.execute(READ, ()).await };
        session.execute(begin, ()).await?;
        let result = session.execute(READ, ()).await?;
        session.execute("COMMIT", ()).await.map(|_| result)
    };
    let result = client.call(format!("{READ} in a session ({begin:?})"), work).await.ok()?;
    Some(client::numbers(result.rows())[0])
}

/// The highest value that an acknowledged increment has written.
pub fn last_acknowledged() -> i64 {
    histories().increments.latest()
}

/// The counter, if `node` answers at `level` without contacting another node.
pub fn read_locally(node: &Node, level: Consistency) -> Option<i64> {
    let options = ReadOptions { consistency: Some(level), ..Default::default() };
    Some(client::numbers(&node.try_query_blocking(&READ.into(), &options).ok()??)[0])
}
