//! Inserts numbers into a table that allows duplicates. Some inserts have idempotency keys and are
//! retried by any client. Others fail halfway, which must not affect the writes that share their
//! commit.

use std::collections::BTreeMap;

use quorumlite::{Consistency, ErrorKind};

use super::client::Client;
use super::histories;
use crate::invariants::exactly_once::{self, Ledger, Outcome};
use crate::rng;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS items(number NOT NULL)"];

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
    match rng::below(5) {
        4 => _ = tokio::join!(add(client), fail(client), add(client)),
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
    let result = client.write(insert(number)).await;
    histories().set.ledger.end(number, Outcome::of(&result));
}

async fn fail(client: &Client) {
    let number = histories().set.ledger.begin();
    histories().set.ledger.end(number, Outcome::NotApplied);
    let action = rng::pick(&["ROLLBACK", "FAIL", "ABORT"]);
    let sql = format!("INSERT OR {action} INTO items VALUES ({number}), (NULL)");
    _ = client.expecting(&[ErrorKind::Constraint]).write(sql).await;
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
