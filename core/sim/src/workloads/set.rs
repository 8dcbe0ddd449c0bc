//! Inserts numbers into a table that allows duplicates. Some inserts have idempotency keys and are retried by
//! any client. Each row also stores the time and a random number, on which replicas must agree.

use std::collections::BTreeMap;

use quorumlite::Consistency;

use super::client::Client;
use super::histories;
use crate::invariants::exactly_once::{self, Ledger, Outcome};
use crate::rng;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS items(
    number, at DEFAULT (unixepoch('subsec')), luck DEFAULT (random()))"];

#[derive(Default)]
pub struct Set {
    ledger: Ledger,
    /// The numbers that have keys, with the log index and the rowid that were answered.
    keyed: BTreeMap<i64, Option<(u64, i64)>>,
}

fn insert(number: i64) -> String {
    format!("INSERT INTO items(number) VALUES ({number})")
}

pub async fn step(client: &Client) -> Option<()> {
    match rng::below(4) {
        0 => add(client).await,
        1 => _ = tokio::join!(add(client), add(client), add(client)),
        2 => {
            let number = histories().set.ledger.begin();
            histories().set.keyed.insert(number, None);
            add_with_key(client, number).await?;
        }
        _ => {
            let number = *histories().set.keyed.keys().rev().nth(rng::below(3))?;
            add_with_key(client, number).await?;
        }
    }
    Some(())
}

async fn add(client: &Client) {
    let number = histories().set.ledger.begin();
    // A single node applies a large entry during its sync.
    let comment = if number % 3 == 0 { "-".repeat(5000) } else { String::new() };
    let result = client.write(insert(number) + &comment).await;
    histories().set.ledger.end(number, Outcome::of(&result));
}

/// An error leaves the outcome unknown, since another attempt may succeed.
async fn add_with_key(client: &Client, number: i64) -> Option<()> {
    let result =
        client.write_with_key(insert(number).into(), Some(number.to_string())).await.ok()?;
    let answer = (result.index, result.last_insert_rowid);
    let set = &mut histories().set;
    set.ledger.end(number, Outcome::Applied);
    let earlier = set.keyed.insert(number, Some(answer)).flatten();
    exactly_once::check_repeat(format_args!("the answer for key {number}"), earlier, answer);
    Some(())
}

pub async fn verify(client: &Client) -> Option<()> {
    let found = client.numbers("SELECT number FROM items", Consistency::Linearizable).await?;
    histories().set.ledger.check("items", &found);
    Some(())
}
