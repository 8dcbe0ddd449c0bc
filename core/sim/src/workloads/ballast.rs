//! Large values that fill the log to force purges. They replace each other, so the database stays
//! small, yet large enough for incremental snapshots.

use quorumlite::{Node, Statement, params};

use super::client::Client;
use crate::rng;
use crate::world::world;

pub const SCHEMA: &[&str] =
    &["CREATE TABLE IF NOT EXISTS ballast(slot INTEGER PRIMARY KEY, bytes)"];

/// Its commit needs two chunks.
const LARGE_BYTES: usize = 1_200_000;

/// Writes about `bytes` bytes to the log, unless a write fails.
pub async fn write(machine: usize, node: Node, bytes: usize) -> Option<()> {
    let client = Client::new(machine, node);
    super::create_schema(&client).await?;
    let mut written = 0;
    let has_chunks = rng::one_in(8);
    while written < bytes {
        let (slot, len) = if has_chunks && written == 0 {
            (1, LARGE_BYTES)
        } else {
            (rng::within(1..=3) as i64, rng::within(20_000..=200_000))
        };
        let sql = "REPLACE INTO ballast VALUES (?, ?)";
        client.write(Statement::new(sql, params![slot, rng::bytes(len)])).await.ok()?;
        written += len;
    }
    if has_chunks {
        world().count("large-commits");
    }
    Some(())
}
