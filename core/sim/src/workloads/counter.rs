//! A monotonic counter that checks session consistency after other reads and writes on the same handle.

use quorumlite::Consistency;

use super::client::{self, Client};
use crate::rng;

pub const SCHEMA: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS counter(id INTEGER PRIMARY KEY, n)",
    "INSERT OR IGNORE INTO counter VALUES (0, 0)",
];

const READ: &str = "SELECT n FROM counter";

pub async fn step(client: &Client) -> Option<()> {
    let floor = client.seen.floor();
    if rng::one_in(2) {
        let result = client.write("UPDATE counter SET n = n + 1 RETURNING n").await.ok()?;
        client.seen.check(floor + 1, client::numbers(&result.rows)[0]);
    } else {
        let level = client::consistency();
        let count = client.numbers(READ, level).await?[0];
        // A read at `none` may be stale, but later session reads must not be older.
        client.seen.check(if level == Consistency::None { 0 } else { floor }, count);
    }
    let floor = client.seen.floor();
    client.seen.check(floor, client.numbers(READ, Consistency::Session).await?[0]);
    Some(())
}
