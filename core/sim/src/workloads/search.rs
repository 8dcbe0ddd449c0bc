//! Documents in an FTS5 table, which buffers state in memory and flushes it lazily.

use quorumlite::Consistency;

use super::client::Client;
use super::histories;
use crate::invariants::exactly_once::Outcome;
use crate::rng;
use crate::trace::require;

pub const SCHEMA: &[&str] =
    &["CREATE VIRTUAL TABLE IF NOT EXISTS documents USING fts5(number UNINDEXED, body)"];

pub async fn step(client: &Client) -> Option<()> {
    if rng::one_in(4) {
        let sql = rng::pick(&[
            "UPDATE documents SET body = body || ' ' || hex(randomblob(4)) WHERE random() % 4 = 0",
            "INSERT INTO documents(documents) VALUES ('optimize')",
        ]);
        return client.write(sql).await.ok().map(drop);
    }
    let number = histories().documents.begin();
    let result = client
        .write(format!("INSERT INTO documents VALUES ({number}, 'every word{number}')"))
        .await;
    histories().documents.end(number, Outcome::of(&result));
    result.ok()?;
    let found = client.numbers(&matching(&format!("word{number}")), Consistency::Session).await?;
    require!(found == [number], "the writer of document {number} finds {found:?}");
    Some(())
}

fn matching(word: &str) -> String {
    format!("SELECT number FROM documents WHERE documents MATCH '{word}' ORDER BY rank")
}

pub async fn verify(client: &Client) -> Option<()> {
    client.write("INSERT INTO documents(documents) VALUES ('integrity-check')").await.ok()?;
    let found = client.numbers(&matching("every"), Consistency::Linearizable).await?;
    histories().documents.check("documents", &found);
    Some(())
}
