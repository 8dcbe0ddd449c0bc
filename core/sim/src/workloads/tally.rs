//! Numbered writes that faults and probes make, each of which must be applied at most once.

use std::time::Duration;

use quorumlite::{Consistency, Node, WriteOptions};

use super::client::Client;
use super::histories;
use crate::invariants::exactly_once::Outcome;
use crate::rng;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS tally(number)"];

/// Writes the next number, and returns whether that has succeeded.
pub async fn add(machine: usize, node: Node, timeout: Duration) -> bool {
    add_if(Client::new(machine, node), "1", timeout).await
}

/// As [`add`], with a statement that takes 8 s. It either loops, or is stuck in one instruction.
pub async fn run_away(machine: usize, node: Node, timeout: Duration) -> bool {
    let condition = rng::pick(&[
        "sleep(8000)",
        "(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT sleep(2) FROM c LIMIT 4000) SELECT \
         sum(i) FROM c)",
    ]);
    add_if(Client::new(machine, node), condition, timeout).await
}

async fn add_if(client: Client, condition: &str, timeout: Duration) -> bool {
    if super::create_schema(&client).await.is_none() {
        return false;
    }
    let number = histories().tally.begin();
    let sql = format!("INSERT INTO tally SELECT {number} WHERE {condition}");
    let options = WriteOptions { timeout: Some(timeout), key: None };
    let result = client.call(&sql, client.node.execute_with(sql.as_str().into(), options)).await;
    histories().tally.end(number, Outcome::of(&result));
    result.is_ok()
}

pub(super) async fn verify(client: &Client) -> Option<()> {
    let found = client.numbers("SELECT number FROM tally", Consistency::Linearizable).await?;
    histories().tally.check("tally", &found);
    Some(())
}
