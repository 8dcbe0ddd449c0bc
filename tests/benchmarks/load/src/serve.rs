//! [`serve()`]: the command loop of a database under test.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{
    Caller, Error, ROW_BYTES, Random, Result, Subject, Usage, closed_loop, closed_loop_during, row,
};

/// Rows per transaction and bytes per row while filling.
const FILL_ROWS: usize = 250;

/// Reports readiness, then handles one command per input line.
///
/// # Errors
/// Standard input or output fails.
pub async fn serve<S: Subject>(subject: S, mut ready: Value) -> Result<()> {
    ready["ready"] = true.into();
    ready["servers"] = subject.servers().into();
    send_reply(&ready)?;
    let (sender, mut lines) = tokio::sync::mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(std::result::Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    while let Some(line) = lines.recv().await {
        let reply = match serde_json::from_str(&line).map_err(Error::from) {
            Ok(command) => handle_in_role(&subject, &command).await,
            Err(e) => Err(e),
        };
        send_reply(&reply.unwrap_or_else(|e| json!({"error": e.to_string()})))?;
    }
    Ok(())
}

fn send_reply(reply: &Value) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{reply}")?;
    Ok(out.flush()?)
}

/// Checks that the node has the role required by `leads` before and after the workload.
async fn handle_in_role<S: Subject>(subject: &S, command: &Value) -> Result<Value> {
    let check = || async {
        let Some(wanted) = command["leads"].as_bool() else { return Ok(()) };
        let node = command["node"].as_u64().unwrap_or(0) as usize;
        match subject.leads(node).await? {
            Some(false) if wanted => Err(Error::from(format!("node {node} does not lead"))),
            Some(true) if !wanted => Err(Error::from(format!("node {node} is no follower"))),
            _ => Ok(()),
        }
    };
    check().await?;
    let reply = handle_command(subject, command).await?;
    check().await?;
    Ok(reply)
}

async fn handle_command<S: Subject>(subject: &S, command: &Value) -> Result<Value> {
    let number = |name: &str, default: u64| command[name].as_u64().unwrap_or(default);
    let node = number("node", 0) as usize;
    let callers = number("callers", 1) as usize;
    let duration = Duration::from_secs_f64(command["seconds"].as_f64().unwrap_or(1.0));
    let servers = &subject.servers();
    match command["do"].as_str().unwrap_or_default() {
        "write" => {
            let act = |mut caller: S::Caller, turn| async move {
                caller.write(row(ROW_BYTES, turn)).await?;
                Result::Ok(caller)
            };
            let callers = all(subject, node, callers).await?;
            Ok(match command["replace"].as_u64() {
                None => {
                    let measured = closed_loop(callers, servers, duration, act).await?;
                    match number("slices", 0) {
                        0 => measured.report(1),
                        slices => measured.report_over_time(slices as usize),
                    }
                }
                Some(replaced) => {
                    let started = Instant::now();
                    let replaced = subject.replace(replaced as usize);
                    let mut report =
                        closed_loop_during(callers, servers, replaced, act).await?.report(1);
                    report["seconds"] = json!(started.elapsed().as_secs_f64());
                    report
                }
            })
        }
        "batch" => {
            let rows = number("rows", 100) as usize;
            let act = move |mut caller: S::Caller, turn| async move {
                caller.batch(some_rows(rows, ROW_BYTES, turn)).await?;
                Result::Ok(caller)
            };
            let callers = all(subject, node, callers).await?;
            Ok(closed_loop(callers, servers, duration, act).await?.report(rows))
        }
        "read" => {
            let level: Arc<str> = command["level"].as_str().unwrap_or("none").into();
            let rows = subject.max_id().await?.max(1) as u64;
            let act = move |mut caller: S::Caller, turn| {
                let level = level.clone();
                async move {
                    let id = Random::new(turn).next() % rows + 1;
                    caller.read(&level, id as i64).await?;
                    Result::Ok(caller)
                }
            };
            let callers = all(subject, node, callers).await?;
            Ok(closed_loop(callers, servers, duration, act).await?.report(1))
        }
        "count" => count(subject, command, callers, duration).await,
        "fill" => fill(subject, number("bytes", 0), number("row_bytes", 1000) as usize).await,
        "writes" => writes(subject, callers, number("count", 0)).await,
        "usage" => Ok(Usage::of_this_process().each(1.0)),
        "size" => Ok(json!({"database_bytes": subject.database_bytes().await?})),
        "max_id" => Ok(json!({"max_id": subject.max_id().await?})),
        "stop" => subject.stop(node).await.map(|()| json!({})),
        "start" => {
            let started = Instant::now();
            subject.start(node).await?;
            Ok(json!({"seconds": started.elapsed().as_secs_f64()}))
        }
        "storm" => storm(subject, callers).await,
        _ => subject.handle_command(command).await,
    }
}

/// Callers on all nodes increment a shared counter or their `own`, with one statement or a
/// `transaction`, while `idle` other transactions stay open.
async fn count<S: Subject>(
    subject: &S,
    command: &Value,
    callers: usize,
    duration: Duration,
) -> Result<Value> {
    let flag = |name: &str| command[name].as_bool().unwrap_or(false);
    let number = |name: &str, default: u64| command[name].as_u64().unwrap_or(default) as usize;
    let own = flag("own");
    let transaction = flag("transaction");
    let nodes = number("nodes", 1).max(1);
    let idle = number("idle", 0);
    subject.caller(0).await?.make_counters(callers as i64 + 1).await?;
    // Open them concurrently: above the node's limit, each waits before evicting an older one.
    let mut opening = tokio::task::JoinSet::new();
    for number in 0..idle {
        let mut caller = subject.caller(number % nodes).await?;
        opening.spawn(async move { caller.stay_open(0).await.map(|()| caller) });
    }
    let _open = opening.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    let mut all = Vec::new();
    for number in 0..callers {
        all.push((subject.caller(number % nodes).await?, if own { number as i64 + 1 } else { 0 }));
    }
    let act = move |(mut caller, counter): (S::Caller, i64), _turn| async move {
        if transaction {
            caller.read_and_add(counter).await?
        } else {
            caller.add(counter).await?
        }
        Result::Ok((caller, counter))
    };
    Ok(closed_loop(all, &subject.servers(), duration, act).await?.report(1))
}

async fn all<S: Subject>(subject: &S, node: usize, callers: usize) -> Result<Vec<S::Caller>> {
    let mut all = Vec::with_capacity(callers);
    for _ in 0..callers {
        all.push(subject.caller(node).await?);
    }
    Ok(all)
}

fn some_rows(rows: usize, bytes: usize, seed: u64) -> Vec<Vec<u8>> {
    (0..rows as u64).map(|i| row(bytes, seed.wrapping_mul(rows as u64).wrapping_add(i))).collect()
}

/// Adds the given number of bytes of rows.
async fn fill<S: Subject>(subject: &S, bytes: u64, row_bytes: usize) -> Result<Value> {
    let started = Instant::now();
    let mut caller = subject.caller(0).await?;
    let mut left = bytes.div_ceil(row_bytes as u64);
    let mut seed = 0;
    while left > 0 {
        let rows = (FILL_ROWS as u64).min(left);
        caller.batch(some_rows(rows as usize, row_bytes, seed)).await?;
        left -= rows;
        seed += 1;
    }
    Ok(json!({"seconds": started.elapsed().as_secs_f64()}))
}

/// Writes single rows without recording latencies, which would count as the database's memory.
async fn writes<S: Subject>(subject: &S, callers: usize, count: u64) -> Result<Value> {
    let mut tasks = tokio::task::JoinSet::new();
    for (number, mut caller) in all(subject, 0, callers).await?.into_iter().enumerate() {
        tasks.spawn(async move {
            for turn in (number as u64..count).step_by(callers) {
                caller.write(row(ROW_BYTES, turn)).await?;
            }
            Result::Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;
    Ok(json!({}))
}

/// Writes until killed, printing the row count after each acknowledgement.
async fn storm<S: Subject>(subject: &S, callers: usize) -> Result<Value> {
    let acknowledged = Arc::new(AtomicU64::new(0));
    for mut caller in all(subject, 0, callers).await? {
        let acknowledged = acknowledged.clone();
        tokio::spawn(async move {
            let mut turn = 0;
            while caller.write(row(ROW_BYTES, turn)).await.is_ok() {
                turn += 1;
                let now = acknowledged.fetch_add(1, Ordering::AcqRel) + 1;
                if send_reply(&json!({"acknowledged": now})).is_err() {
                    return;
                }
            }
        });
    }
    Ok(json!({}))
}
