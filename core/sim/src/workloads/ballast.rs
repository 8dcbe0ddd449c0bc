//! Large values that fill the log to force purges. Few are kept, so the database stays small, yet
//! large enough for incremental snapshots.

use quorumlite::{Node, Statement, params};

use super::client::Client;
use crate::rng;

pub const SCHEMA: &[&str] =
    &["CREATE TABLE IF NOT EXISTS ballast(slot INTEGER PRIMARY KEY, bytes)"];

/// Writes about `bytes` bytes to the log, unless a write fails.
pub async fn write(machine: usize, node: Node, bytes: usize) -> Option<()> {
    let client = Client::new(machine, node);
    super::create_schema(&client).await?;
    let mut written = 0;
    while written < bytes {
        let value = rng::bytes(rng::within(20_000..=200_000));
        written += value.len();
        let (slot, kept) = (rng::within(1..=4) as i64, rng::pick(&[100, 100_000]));
        let sql = "REPLACE INTO ballast VALUES (?, substr(?, 1, ?))";
        client.write(Statement::new(sql, params![slot, value, kept])).await.ok()?;
    }
    Some(())
}
