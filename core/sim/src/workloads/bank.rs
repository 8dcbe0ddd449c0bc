//! Transfers between accounts, as batches that a constraint may refuse half way and as
//! transactions; and all ways of reading the balances.

use quorumlite::{Consistency, ErrorKind, ReadOptions, Result, TransactionOptions};

use super::client::{self, Client};
use crate::invariants::bank_total::{self, ACCOUNTS};
use crate::rng;

pub const SCHEMA: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS accounts(id INTEGER PRIMARY KEY, balance CHECK (balance >= 0))",
    "INSERT OR IGNORE INTO accounts VALUES (0, 100), (1, 100), (2, 100), (3, 100)",
];

pub const ALL: &str = "SELECT balance FROM accounts";

fn balance_of(account: usize) -> String {
    format!("{ALL} WHERE id = {account}")
}

pub async fn step(client: &Client) -> Option<()> {
    let accounts = rng::order(ACCOUNTS);
    let amount = rng::within(1..=120) as i64;
    let changes = [(accounts[0], amount), (accounts[1], -amount)];
    let what = format!("transfer {changes:?}");
    let client = &client.expecting(&[ErrorKind::Constraint]);
    let balances = match rng::below(7) {
        0 | 1 => {
            let add = |(id, by)| {
                format!("UPDATE accounts SET balance = balance + {by} WHERE id = {id}").into()
            };
            return client.write_all(&what, changes.map(add).into()).await.ok().map(drop);
        }
        2 | 3 => return client.call(what, transfer(client, changes)).await.ok(),
        4 => client.numbers(ALL, client::consistency()).await?,
        5 => client.call("balances, one by one", one_by_one(client)).await.ok()?,
        _ => client.call("balances, as a stream", streamed(client)).await.ok()?,
    };
    bank_total::check(&balances);
    Some(())
}

async fn transfer(client: &Client, changes: [(usize, i64); 2]) -> Result<()> {
    let work = |transaction: quorumlite::Transaction| async move {
        for (id, by) in changes {
            let balance = client::numbers(&transaction.query(balance_of(id), ()).await?)[0] + by;
            client::random_pause().await;
            transaction
                .execute(format!("UPDATE accounts SET balance = {balance} WHERE id = {id}"), ())
                .await?;
        }
        Ok(())
    };
    client.node.transaction_with(client::transaction(), work).await
}

async fn one_by_one(client: &Client) -> Result<Vec<i64>> {
    let transaction =
        client.node.begin(TransactionOptions { read_only: true, ..Default::default() })?;
    let mut balances = Vec::new();
    for account in 0..ACCOUNTS {
        balances.extend(client::numbers(&transaction.query(balance_of(account), ()).await?));
        client::random_pause().await;
    }
    Ok(balances)
}

async fn streamed(client: &Client) -> Result<Vec<i64>> {
    let stream = client.node.query_stream(ALL.into(), ReadOptions::default()).await?;
    let mut balances = Vec::new();
    while let Some(rows) = stream.next_rows(1).await? {
        balances.extend(client::numbers(&rows));
        client::random_pause().await;
    }
    Ok(balances)
}

pub async fn verify(client: &Client) -> Option<()> {
    bank_total::check(&client.numbers(ALL, Consistency::Linearizable).await?);
    Some(())
}
