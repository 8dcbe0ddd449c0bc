//! Every client migrates, with a list that grows over time. Each migration is applied once, in
//! order.

use quorumlite::{Consistency, MigrateOptions, Migration};

use super::client::{self, Client};
use super::histories;
use crate::rng;
use crate::trace::require;

/// On a slow network, a call with many more would outlast the check that no call hangs.
const MAX_PENDING: u64 = 8;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS migrated(version)"];

pub async fn step(client: &Client) -> Option<()> {
    let (known, applied) = histories().migrations;
    let newest = (known + u64::from(rng::one_in(2))).clamp(1, applied + MAX_PENDING);
    histories().migrations.0 = newest;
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
    let (_, highest) = &mut histories().migrations;
    *highest = newest.max(*highest);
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
