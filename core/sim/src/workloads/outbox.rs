//! Writes through the durable outbox of a dial-out replica. Each is applied exactly once and in
//! order, or is reported as rejected, and reads show it meanwhile (`docs/concepts/devices.md`).

use std::collections::BTreeSet;

use quorumlite::{Consistency, ErrorKind, Node, OutboxWrite, Params, params};
use tokio::time::sleep;

use super::client::{self, Client};
use super::{histories, jobs};
use crate::identity::name;
use crate::invariants::device_view::Readings;
use crate::invariants::exactly_once::{Ledger, Outcome};
use crate::rng;
use crate::trace::require;
use crate::world::world;

pub const SCHEMA: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS quorumlite_append_only(name TEXT PRIMARY KEY)",
    "INSERT OR IGNORE INTO quorumlite_append_only VALUES ('sent')",
    "CREATE TABLE IF NOT EXISTS sent(id INTEGER PRIMARY KEY, device NOT NULL, number)",
    "CREATE TABLE IF NOT EXISTS orders(id INTEGER PRIMARY KEY, name UNIQUE, owner, lines)",
    "INSERT OR IGNORE INTO orders(id, name) VALUES (0, 'first')",
];
const SEND: &str = "INSERT INTO sent(device, number) VALUES (?2, ?1)";
/// The cluster may compute another key than the device, and must then reject it.
const ORDER: &str =
    "INSERT INTO orders(id, name, owner) VALUES ((SELECT max(id) + 1 FROM orders), ?, 'device')";

/// The writes of one device, across its restarts.
#[derive(Default)]
pub struct History {
    ledger: Ledger,
    /// The number of orders that it has begun.
    orders: u64,
    /// The name of each order that was still pending when its line was added, the ID of that write,
    /// and whether the device has shown the line. It has not if it was already hiding the order.
    lines: BTreeSet<(String, u64, bool)>,
}

fn history<T>(device: usize, change: impl FnOnce(&mut History) -> T) -> T {
    change(histories().outboxes.entry(device).or_default())
}

/// Adds writes until the run quiesces.
pub async fn run(device: usize, client: Client) {
    let client = client.expecting(&[ErrorKind::Constraint, ErrorKind::Conflict]);
    let list = format!("SELECT number FROM sent WHERE device = {device} ORDER BY rowid");
    while !world().is_quiescing() {
        check_view(&client, SEND, &list).await;
        if rng::one_in(4) {
            place_order(device, &client).await;
        } else {
            send(device, &client).await;
        }
        if rng::one_in(2) {
            sleep(rng::up_to(world().plan.think_time * 2)).await;
        }
    }
}

/// Checks the `list` of numbers to which the statement `insert` appends its first parameter. Only
/// the task that adds those writes may call this.
pub async fn check_view(client: &Client, insert: &str, list: &str) -> Option<()> {
    let number = |write: &OutboxWrite| match (&write.statements[0].sql, &write.statements[0].params)
    {
        (sql, Params::Positional(values))
            if sql == insert && write.database == client.node.name() =>
        {
            values[0].as_i64()
        }
        _ => None,
    };
    let pending = client.node.outbox().pending().await.ok()?;
    let readings = Readings {
        pending: pending.iter().filter_map(number).collect(),
        confirmed_before: client.numbers(list, Consistency::None).await?,
        view: client.numbers_with_pending(list).await?,
        confirmed_after: client.numbers(list, Consistency::None).await?,
    };
    require!(readings.are_consistent(), "{} has a wrong view: {readings:?}", name(client.machine));
    if !readings.pending.is_empty() {
        world().count("views-with-pending-writes");
    }
    Some(())
}

async fn send(device: usize, client: &Client) -> Option<()> {
    let is_valid = !rng::one_in(8);
    let number = history(device, |history| history.ledger.begin());
    let outbox = client.node.outbox();
    let add = outbox.add(SEND, params![number, is_valid.then_some(device as i64)]);
    let added = client.call(format!("add {number} to the outbox"), add).await;
    if !is_valid {
        require!(added.is_err(), "{} has stored a write that breaks a constraint", name(device));
        history(device, |history| history.ledger.end(number, Outcome::NotApplied));
    }
    added.ok()?;
    world().count("outbox-writes");
    history(device, |history| history.ledger.end(number, Outcome::Applied));
    client::random_pause().await;
    Some(())
}

/// Inserts an order, and changes it by the key that it has on the device. A direct write may take
/// that key or the order's name first.
async fn place_order(device: usize, client: &Client) -> Option<()> {
    let number = history(device, |history| {
        history.orders += 1;
        history.orders
    });
    let order = format!("order {device}/{number}");
    let outbox = client.node.outbox();
    let insert = outbox.add(ORDER, params![&*order]);
    let insert = client.call(format!("add {order}"), insert).await.ok()?;
    let own = format!("SELECT id FROM orders WHERE name = '{order}' AND owner = 'device'");
    let key = *client.numbers_with_pending(&own).await?.first()?;
    if rng::one_in(2) {
        let taken = if rng::one_in(2) { format!("'{order}'") } else { "NULL".to_owned() };
        let client = client.clone();
        let sql = format!("INSERT OR IGNORE INTO orders(name, owner) VALUES ({taken}, 'other')");
        tokio::spawn(async move { client.write(sql).await });
        client::random_pause().await;
    }
    let sql = "UPDATE orders SET lines = coalesce(lines, '') || ? || ';' WHERE id = ?";
    let line = outbox.add(sql, params![format!("line of {order}"), key]);
    let line = client.call(format!("add a line to {order}"), line).await.ok()?;
    if outbox.pending().await.ok()?.iter().any(|write| write.id == insert) {
        let shown = client.numbers_with_pending(&format!("{own} AND lines IS NOT NULL")).await;
        let is_shown = shown.is_some_and(|keys| keys == [key]);
        history(device, |history| history.lines.insert((order, line, is_shown)));
    }
    Some(())
}

/// Checks the outcome of every write. `None` while some are pending.
pub async fn verify(device: usize, node: Node) -> Option<()> {
    let outbox = node.outbox();
    let client = Client::new(device, node);
    client.call("flush the outbox", outbox.flush(None)).await.ok()?;
    let sql = format!("SELECT number FROM sent WHERE device = {device} ORDER BY rowid");
    let found = client.numbers(&sql, Consistency::Linearizable).await?;
    require!(found.is_sorted_by(|a, b| a < b), "{} has written {found:?}", name(device));
    history(device, |history| history.ledger.check("sent", &found));

    let mut rejected = outbox.rejected().await.ok()?;
    rejected.retain(|write| write.database != jobs::DATABASE);
    for write in &rejected {
        let code = write.error.as_ref().map(|error| error.code().as_str());
        let is_expected = write.statements[0].sql != SEND
            && matches!(
                code,
                Some("SQLITE_CONSTRAINT_UNIQUE" | "OUTBOX_CONFLICT" | "OUTBOX_DEPENDENCY")
            );
        require!(is_expected, "an unexpected rejection: {write:?}");
        world().count("outbox-rejections");
    }
    for (order, id, is_shown) in history(device, |history| history.lines.clone()) {
        let sql = format!(
            "SELECT name IS '{order}' AND owner = 'device' FROM orders WHERE instr(lines, ' {order};')"
        );
        let are_own = client.numbers(&sql, Consistency::None).await?;
        let is_rejected = rejected.iter().any(|write| write.id == id);
        let is_right = match are_own[..] {
            [] => is_rejected || !is_shown,
            [1] => !is_rejected,
            _ => false,
        };
        require!(is_right, "the line of {order} is in the rows {are_own:?}");
    }
    Some(())
}
