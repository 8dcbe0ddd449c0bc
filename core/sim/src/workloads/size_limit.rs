//! Writes that exceed `max_database_bytes`, beside small ones. No other client may get their error
//! (`invariants/stays_up.rs`), or fail at all on a healthy cluster (`probes/write_lock.rs`).

use quorumlite::{Consistency, ErrorKind};

use super::client::{self, Client};
use super::counter;
use super::interface::Interface;
use crate::plan::MAX_DATABASE_BYTES;
use crate::trace::require;
use crate::world::world;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS oversized(bytes)"];

const COUNT: &str = "SELECT count(*) FROM oversized";

pub(super) async fn step(client: &Client) -> Option<()> {
    let transaction =
        counter::increment_with_lock(client, client::timeout(), client::random_pause());
    tokio::join!(exceed(client), counter::increment(client), transaction).0
}

/// Tries a write that is too large, and then reads on the same connection.
pub async fn exceed(client: &Client) -> Option<()> {
    let interface = Interface::open(&client.expecting(&[ErrorKind::Sql])).await?;
    let sql = format!("INSERT INTO oversized VALUES (zeroblob({MAX_DATABASE_BYTES}))");
    require!(interface.write(COUNT, &sql).await.is_err(), "a write exceeds the size limit");
    world().count("oversized-writes");
    let count = interface.read(COUNT).await;
    interface.close().await;
    require!(count? == [0], "a connection reads its own refused write");
    Some(())
}

pub(super) async fn verify(client: &Client) -> Option<()> {
    let count = client.numbers(COUNT, Consistency::Linearizable).await?;
    require!(count == [0], "a refused write was applied");
    Some(())
}
