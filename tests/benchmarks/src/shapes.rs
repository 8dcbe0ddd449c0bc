//! Additional Quorumlite workloads for [`crate::growth`] and [`crate::changes`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use load::{INSERT, ROW_BYTES, Random, Result, closed_loop, row};
use quorumlite::{Node, Params, Role, Statement, params};
use serde_json::{Value, json};

use crate::changes::consumers;

const CREATE_KEYED: [&str; 3] = [
    "CREATE TABLE k(id INTEGER PRIMARY KEY, a INTEGER, b INTEGER, v BLOB)",
    "CREATE INDEX k_a ON k(a)",
    "CREATE INDEX k_b ON k(b)",
];
/// Rows of one transaction while filling, and the bytes of each.
const FILL: (u64, usize) = (2000, 1000);

/// The rows of the table `k` are numbered; this is how many the process has written.
static KEYED: AtomicU64 = AtomicU64::new(0);

fn key(number: u64, column: u64, random: bool) -> i64 {
    if random { Random::new(3 * number + column).next() as i64 } else { number as i64 }
}

fn next_keyed(bytes: usize, random: bool) -> Statement {
    let number = KEYED.fetch_add(1, Ordering::Relaxed);
    let [id, a, b] = [0, 1, 2].map(|column| key(number, column, random));
    Statement::new("INSERT INTO k VALUES (?, ?, ?, ?)", params![id, a, b, row(bytes, number)])
}

/// Carries out a command; its callers are spread over the `nodes`.
///
/// # Errors
/// What a node reports.
pub async fn handle_command(nodes: &[Node], command: &Value) -> Result<Value> {
    let first = nodes.first().ok_or("there is no node")?;
    let number = |name: &str, default: u64| command[name].as_u64().unwrap_or(default) as usize;
    let callers: Vec<_> = nodes.iter().cycle().take(number("callers", 1)).cloned().collect();
    let duration = Duration::from_secs_f64(command["seconds"].as_f64().unwrap_or(1.0));
    let random = command["random"] == true;
    match command["do"].as_str().unwrap_or_default() {
        "fill-keyed" => {
            first.execute_batch(CREATE_KEYED).await?;
            let mut left = number("bytes", 0).div_ceil(FILL.1) as u64;
            while left > 0 {
                let rows = left.min(FILL.0);
                let statements: Vec<_> = (0..rows).map(|_| next_keyed(FILL.1, random)).collect();
                first.execute_batch(statements).await?;
                left -= rows;
            }
            Ok(json!({}))
        }
        "write-keyed" => {
            let act = move |node: Node, _| async move {
                node.execute_with(next_keyed(ROW_BYTES, random), Default::default()).await?;
                Ok(node)
            };
            Ok(closed_loop(callers, &[], duration, act).await?.report(1))
        }
        "read-keyed" => {
            let rows = KEYED.load(Ordering::Relaxed).max(1);
            let act = move |node: Node, turn| async move {
                let id = key(Random::new(turn).next() % rows, 0, random);
                let found = node.query("SELECT v FROM k WHERE id = ?", params![id]).await?;
                found.get(0).ok_or("a row is missing")?;
                Ok(node)
            };
            Ok(closed_loop(callers, &[], duration, act).await?.report(1))
        }
        "insert" => {
            let rows = number("rows", 1).max(1);
            let bytes = number("bytes", ROW_BYTES as u64);
            let sql: Arc<str> = format!("{INSERT}{}", ", (?)".repeat(rows - 1)).into();
            let act = move |node: Node, turn: u64| {
                let values = (0..rows as u64).map(|n| row(bytes, turn * rows as u64 + n).into());
                let statement = Statement::new(&*sql, Params::Positional(values.collect()));
                async move {
                    node.execute_with(statement, Default::default()).await?;
                    Ok(node)
                }
            };
            Ok(closed_loop(callers, &[], duration, act).await?.report(rows))
        }
        "members" => {
            let members = first.members().await?;
            let voters = members.iter().filter(|member| member.role == Role::Voter).count();
            Ok(json!({"voters": voters, "learners": members.len() - voters}))
        }
        "consume" => consumers::consume(first).await,
        "drain" => consumers::drain(first).await,
        "watch" => consumers::watch(first, number("count", 0)).await,
        "watch-latency" => consumers::watch_latency(&nodes[number("writer", 0)], &nodes[1]).await,
        other => Err(format!("{other:?}: no such command").into()),
    }
}
