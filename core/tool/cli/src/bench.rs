//! `quorumlite bench`: measures throughput and latency without changing data.
//!
//! Each write is a SELECT submitted as a write, whose result the leader puts into the log. No table
//! is needed, and an interrupted run leaves nothing behind.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use quorumlite::{Database, ReadOptions, Statement, Value, WriteOptions};
use serde_json::json;
use tokio::task::JoinSet;

use crate::args::BenchArgs;
use crate::connect::NodeConnection;
use crate::failure::Failure;

#[derive(Clone, Copy)]
enum Work {
    Write,
    Read,
}

/// Runs `quorumlite bench`.
pub fn bench(args: BenchArgs, json: bool) -> Result<(), Failure> {
    let write = Statement::new("SELECT ?", [Value::Blob(noise(args.bytes as usize))]);
    let read = Statement::from(args.query.as_str());
    let (reads, writes) = NodeConnection::existing(&args.dir, &args.node)?.once(async |node| {
        let node = &args.database.open(node).await?;
        // Reads come first, since the user's query may be rejected.
        let reads = measure(node, &args, Work::Read, &read).await?;
        Ok((reads, measure(node, &args, Work::Write, &write).await?))
    })?;
    let mut out = io::stdout();
    if json {
        let all =
            json!({ "clients": args.clients, "reads": reads.json(), "writes": writes.json() });
        return Ok(writeln!(out, "{all}")?);
    }
    writeln!(
        out,
        "{:6} {:>10} {:>10} {:>9} {:>9} {:>9}",
        "", "count", "per second", "p50 ms", "p99 ms", "max ms"
    )?;
    for (name, latencies) in [("reads", reads), ("writes", writes)] {
        let count = latencies.times.len();
        let rate = latencies.rate();
        let [p50, p99, max] = [50, 99, 100].map(|percent| latencies.milliseconds(percent));
        writeln!(out, "{name:6} {count:>10} {rate:>10.0} {p50:>9.3} {p99:>9.3} {max:>9.3}")?;
    }
    Ok(())
}

/// Runs each client in a closed loop, for at least one request.
async fn measure(
    node: &Database,
    args: &BenchArgs,
    work: Work,
    statement: &Statement,
) -> Result<Latencies, Failure> {
    let begun = Instant::now();
    let time = args.seconds;
    let mut clients = JoinSet::new();
    for _ in 0..args.clients {
        let node = node.clone();
        let statement = statement.clone();
        clients.spawn(async move {
            let mut times = Vec::new();
            while times.is_empty() || begun.elapsed() < time {
                let statement = statement.clone();
                let requested = Instant::now();
                match work {
                    Work::Write => {
                        drop(node.execute_with(statement, WriteOptions::default()).await?)
                    }
                    Work::Read => drop(node.query_with(statement, ReadOptions::default()).await?),
                }
                times.push(requested.elapsed());
            }
            Ok::<_, Failure>(times)
        });
    }
    let mut times = Vec::new();
    while let Some(ended) = clients.join_next().await {
        times.extend(ended.map_err(io::Error::other)??);
    }
    let took = begun.elapsed();
    times.sort();
    Ok(Latencies { times, took })
}

/// Incompressible bytes (Marsaglia's xorshift).
fn noise(bytes: usize) -> Vec<u8> {
    let next = |x: &u32| {
        let x = x ^ (x << 13);
        let x = x ^ (x >> 17);
        Some(x ^ (x << 5))
    };
    std::iter::successors(Some(1), next).map(|x| x.to_le_bytes()[1]).take(bytes).collect()
}

struct Latencies {
    /// Sorted and non-empty.
    times: Vec<Duration>,
    took: Duration,
}

impl Latencies {
    fn rate(&self) -> f64 {
        self.times.len() as f64 / self.took.as_secs_f64()
    }

    /// The latency at this percentile.
    fn milliseconds(&self, percent: usize) -> f64 {
        self.times[(self.times.len() * percent).div_ceil(100) - 1].as_secs_f64() * 1e3
    }

    fn json(&self) -> serde_json::Value {
        json!({
            "count": self.times.len(),
            "per_second": self.rate(),
            "p50_ms": self.milliseconds(50),
            "p99_ms": self.milliseconds(99),
            "max_ms": self.milliseconds(100),
        })
    }
}
