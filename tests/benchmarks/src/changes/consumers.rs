//! The feed consumer and the live queries, which run in the measured process.

use std::time::{Duration, Instant};

use load::{INSERT, MAX_ID, ROW_BYTES, Result, row};
use quorumlite::{FeedOptions, Node, Webhook, params};
use serde_json::{Value, json};

const FEED: &str = "benchmark";
const WATCHED_TABLES: usize = 10;
const LATENCY_SAMPLES: usize = 200;
/// The name and value of the webhook's signing secret.
pub const CREDENTIAL: (&str, &str) = ("benchmark", "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3");

/// Creates a feed that sends signed requests to `url`, in rqlite's format.
pub async fn create_webhook(node: &Node, url: &str) -> Result<()> {
    let credential = Some(CREDENTIAL.0.into());
    let webhook = Some(Webhook { url: url.into(), credential, ..Webhook::default() });
    Ok(node.create_feed(FEED, FeedOptions { webhook, ..FeedOptions::default() }).await?)
}

/// Starts a consumer of all tables. It keeps one cumulative acknowledgement in flight.
pub async fn consume(node: &Node) -> Result<Value> {
    node.create_feed(FEED, FeedOptions::default()).await?;
    let feed = node.feed(FEED).await?;
    spawn(async move {
        let (sender, mut positions) = tokio::sync::watch::channel(0);
        let read = async {
            while let Some(commit) = feed.next(None).await? {
                sender.send_replace(commit.position);
            }
            Result::Ok(())
        };
        let acknowledge = async {
            while positions.changed().await.is_ok() {
                let position = *positions.borrow_and_update();
                feed.ack(position).await?;
            }
            Result::Ok(())
        };
        tokio::try_join!(read, acknowledge).map(drop)
    });
    Ok(json!({}))
}

/// Waits until every change has been acknowledged.
pub async fn drain(node: &Node) -> Result<Value> {
    while node.feeds().await?.iter().any(|feed| feed.lag > 0 || feed.lost) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(json!({}))
}

/// Starts `count` different live queries on tables that the benchmark does not write.
pub async fn watch(node: &Node, count: usize) -> Result<Value> {
    for table in 0..WATCHED_TABLES {
        node.execute(format!("CREATE TABLE w{table}(id INTEGER PRIMARY KEY, v)"), ()).await?;
    }
    for number in 0..count {
        let sql = format!("SELECT v FROM w{} WHERE id = ?", number % WATCHED_TABLES);
        let watch = node.watch(sql, params![number as i64]).await?;
        watch.next(None).await?;
        spawn(async move { watch.next(None).await.map(drop).map_err(Into::into) });
    }
    Ok(json!({}))
}

/// The median times from the start of a write until it returns, and until `follower` yields it.
pub async fn watch_latency(writer: &Node, follower: &Node) -> Result<Value> {
    let watch = follower.watch(MAX_ID, ()).await?;
    watch.next(None).await?;
    let mut writes = Vec::new();
    let mut yields = Vec::new();
    for turn in 0..LATENCY_SAMPLES {
        tokio::time::sleep(Duration::from_millis(5)).await;
        let values = params![row(ROW_BYTES, turn as u64)];
        let started = Instant::now();
        let (written, yielded) = tokio::try_join!(
            async { writer.execute(INSERT, values).await.map(|_| started.elapsed()) },
            async { watch.next(None).await.map(|_| started.elapsed()) },
        )?;
        writes.push(written);
        yields.push(yielded);
    }
    let [written, yielded] = [writes, yields]
        .map(|mut times| times.select_nth_unstable(LATENCY_SAMPLES / 2).1.as_secs_f64());
    Ok(json!({"write_seconds": written, "watch_seconds": yielded}))
}

/// Runs a consumer that must outlast the measurement, and fails the benchmark if it ends.
fn spawn(consumer: impl Future<Output = Result<()>> + Send + 'static) {
    tokio::spawn(async move {
        let result = consumer.await;
        let message = format!("a consumer ended with {result:?}");
        println!("{}", json!({"error": message}));
        std::process::exit(1);
    });
}
