//! Writes through the durable outbox of a dial-out replica. Each is applied exactly once and in
//! order, or is reported as rejected (`docs/devices.md`).

use std::collections::BTreeSet;

use quorumlite::{Consistency, ErrorKind, Node};
use tokio::time::sleep;

use super::client::{self, Client};
use super::histories;
use crate::identity::name;
use crate::invariants::exactly_once::{Ledger, Outcome};
use crate::rng;
use crate::trace::require;
use crate::world::world;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS sent(device NOT NULL, number)"];

/// The writes of one device, across its restarts.
#[derive(Default)]
pub struct History {
    ledger: Ledger,
    /// The outbox IDs of the writes that violate a constraint.
    invalid: BTreeSet<u64>,
}

fn history<T>(device: usize, change: impl FnOnce(&mut History) -> T) -> T {
    change(histories().outboxes.entry(device).or_default())
}

/// Adds writes until the run quiesces.
pub async fn run(device: usize, client: Client) {
    while !world().is_quiescing() {
        step(device, &client).await;
        if rng::one_in(2) {
            sleep(rng::up_to(world().plan.think_time * 2)).await;
        }
    }
}

async fn step(device: usize, client: &Client) -> Option<()> {
    let outbox = client.node.outbox();
    let is_valid = !rng::one_in(8);
    let number = history(device, |history| history.ledger.begin());
    let sql = format!("INSERT INTO sent VALUES (iif({is_valid}, {device}, NULL), {number})");
    let id = client.call(format!("add {number} to the outbox"), outbox.add(sql, ())).await.ok()?;
    world().count("outbox-writes");
    if !is_valid {
        return history(device, |history| history.invalid.insert(id)).then_some(());
    }
    history(device, |history| history.ledger.end(number, Outcome::Applied));
    client::random_pause().await;
    let is_pending = outbox.pending().await.ok()?.iter().any(|write| write.id == id);
    let is_visible = applied(device, client, Consistency::None).await?.contains(&number);
    require!(is_pending || is_visible, "write {number} is neither pending nor visible");
    Some(())
}

/// Reads the numbers that `device` has written, and checks their order.
async fn applied(device: usize, client: &Client, level: Consistency) -> Option<Vec<i64>> {
    let sql = format!("SELECT number FROM sent WHERE device = {device} ORDER BY rowid");
    let found = client.numbers(&sql, level).await?;
    require!(found.is_sorted_by(|a, b| a < b), "{} has written {found:?}", name(device));
    Some(found)
}

/// Checks the outcome of every write. `None` while some are pending.
pub async fn verify(device: usize, node: Node) -> Option<()> {
    let outbox = node.outbox();
    let client = Client::new(device, node);
    client.call("flush the outbox", outbox.flush(None)).await.ok()?;
    let found = applied(device, &client, Consistency::Linearizable).await?;
    history(device, |history| history.ledger.check("sent", &found));
    let mut unreported = history(device, |history| history.invalid.clone());
    for write in outbox.rejected().await.ok()? {
        let kind = write.error.as_ref().map(|error| error.kind());
        require!(kind == Some(ErrorKind::Constraint), "an unexpected rejection: {write:?}");
        unreported.remove(&write.id);
        world().count("outbox-rejections");
    }
    require!(unreported.is_empty(), "{} does not report {unreported:?}", name(device));
    Some(())
}
