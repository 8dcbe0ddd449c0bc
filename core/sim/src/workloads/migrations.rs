//! Every client migrates, with a list that grows over time. Each migration is applied once, in order.

use quorumlite::{Consistency, MigrateOptions, Migration};

use super::client::{self, Client};
use super::histories;
use crate::rng;
use crate::trace::require;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS migrated(version)"];

pub async fn step(client: &Client) -> Option<()> {
    histories().migrations += u64::from(rng::one_in(2));
    let newest = histories().migrations + 1;
    let migration = |version| {
        let sql =
            format!("INSERT INTO migrated VALUES ({version}); PRAGMA user_version = {version}");
        Migration::sql(version, "next", sql)
    };
    let options = MigrateOptions { timeout: Some(client::timeout()), ..Default::default() };
    let migrate = client.node.migrate((1..=newest).map(migration).collect::<Vec<_>>(), options);
    client.call(format!("migrate to {newest}"), migrate).await.ok()?;
    let applied = count(client, Consistency::Session).await?;
    require!(applied >= newest, "a migration to {newest} has ended at {applied}");
    Some(())
}

async fn count(client: &Client, level: Consistency) -> Option<u64> {
    let found = client.numbers("SELECT version FROM migrated ORDER BY rowid", level).await?;
    require!(found.iter().copied().eq(1..=found.len() as i64), "the migrations were {found:?}");
    Some(found.len() as u64)
}

pub async fn verify(client: &Client) -> Option<()> {
    count(client, Consistency::Linearizable).await.map(drop)
}
