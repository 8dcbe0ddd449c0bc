//! The bank, in a database of its own. Clients back it up, and load their backups while others use
//! it.

use quorumlite::driver::VFS_NAME;
use quorumlite::{BackupOptions, Consistency, LoadOptions};
use rusqlite::{Connection, OpenFlags};

use super::client::{self, Client};
use super::{bank, pages};
use crate::invariants::bank_total;
use crate::rng;
use crate::trace::broken;
use crate::world::world;

const DATABASE: &str = "bank.db";

pub async fn step(client: &Client) -> Option<()> {
    let client = &open(client).await?;
    if rng::one_in(3) { reload(client).await } else { bank::step(client).await }
}

/// A client of the database, which only a driver can create.
async fn open(client: &Client) -> Option<Client> {
    let names = client.call("list the databases", client.node.databases()).await.ok()?;
    if !names.iter().any(|name| name == DATABASE) {
        let path = pages::path(client.machine, DATABASE);
        let create = move || {
            let connection =
                Connection::open_with_flags_and_vfs(path, OpenFlags::default(), VFS_NAME)?;
            connection
                .execute_batch(&format!("BEGIN IMMEDIATE; {}; COMMIT", bank::SCHEMA.join(";")))
        };
        pages::allow(tokio::task::spawn_blocking(create).await.expect("it does not panic"));
        return None;
    }
    let node = client.call("open the bank", client.node.database(DATABASE)).await.ok()?;
    Some(Client::new(client.machine, node))
}

async fn reload(client: &Client) -> Option<()> {
    let path = world().root.join(format!("backup-{:08x}", rng::below(1 << 32)));
    let options = BackupOptions { vacuum: rng::one_in(2), ..Default::default() };
    client.call("back up", client.node.backup(&path, options)).await.ok()?;
    let read = |backup: Connection| -> rusqlite::Result<Vec<i64>> {
        backup.prepare(bank::ALL)?.query_map([], |row| row.get(0))?.collect()
    };
    match Connection::open(&path).and_then(read) {
        Ok(balances) => bank_total::check(&balances),
        Err(error) => broken!("a backup cannot be read: {error}"),
    }
    client::random_pause().await;
    let options = LoadOptions { timeout: Some(client::timeout()), ..LoadOptions::default() };
    client.call("load", client.node.load(&path, options)).await.ok()?;
    world().count("loads");
    Some(())
}

pub async fn verify(client: &Client) -> Option<()> {
    client.read("SELECT 1", Consistency::Linearizable).await?;
    bank::verify(&open(client).await?).await
}
