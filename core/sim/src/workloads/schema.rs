//! A table whose schema changes while it is written and read.

use quorumlite::{Consistency, ErrorKind, Result, SessionOptions, Statement};

use super::client::{self, Client};
use super::histories;
use crate::invariants::exactly_once::Outcome;
use crate::rng;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS shapes(number, luck DEFAULT (random()))"];

/// Each change is one batch. Repeated or conflicting changes may fail.
const CHANGES: &[&[&str]] = &[
    &["CREATE INDEX by_luck ON shapes(luck)"],
    &["DROP INDEX by_luck"],
    &["ALTER TABLE shapes ADD COLUMN twice AS (number * 2)"],
    &["ALTER TABLE shapes DROP COLUMN twice"],
    &["CREATE TRIGGER stir AFTER INSERT ON shapes BEGIN
         UPDATE shapes SET luck = random() WHERE rowid = (SELECT rowid FROM shapes WHERE luck > 0 LIMIT 1);
       END"],
    &["ANALYZE shapes"],
    &[
        "CREATE TABLE rebuilt(number, luck DEFAULT (random()))",
        "INSERT INTO rebuilt SELECT number, luck FROM shapes",
        "DROP TABLE shapes",
        "ALTER TABLE rebuilt RENAME TO shapes",
    ],
];

pub async fn step(client: &Client) -> Option<()> {
    match rng::below(5) {
        0 if rng::one_in(4) => client.call("VACUUM", vacuum(client)).await.ok()?,
        0 => {
            let change = rng::pick(CHANGES);
            let statements = change.iter().map(|sql| Statement::from(*sql)).collect();
            let what = change[0].lines().next()?;
            client.expecting(&[ErrorKind::Sql]).write_all(what, statements).await.ok()?;
        }
        1 => {
            _ = client
                .numbers("SELECT count(*) FROM shapes WHERE luck > 0", client::consistency())
                .await?
        }
        _ => {
            let number = histories().shapes.begin();
            let result =
                client.write(format!("INSERT INTO shapes(number) VALUES ({number})")).await;
            histories().shapes.end(number, Outcome::of(&result));
        }
    }
    Some(())
}

async fn vacuum(client: &Client) -> Result<()> {
    let session = client.node.session(SessionOptions::default())?;
    session.execute(format!("PRAGMA auto_vacuum = {}", rng::pick(&["NONE", "FULL"])), ()).await?;
    session.execute("VACUUM", ()).await.map(drop)
}

pub async fn verify(client: &Client) -> Option<()> {
    let found = client.numbers("SELECT number FROM shapes", Consistency::Linearizable).await?;
    histories().shapes.check("shapes", &found);
    Some(())
}
