//! Client workloads, which use the public API, or else act as a client process does.
//! Each has a `SCHEMA`, a `step` that makes a few
//! calls, and a final `verify`.

pub mod ballast;
mod bank;
mod caller;
mod client;
mod connection;
pub mod counter;
mod feed;
pub mod flags;
mod interface;
pub mod jobs;
mod list_append;
mod load;
mod locks;
mod migrations;
mod names;
pub mod outbox;
pub mod pages;
mod process;
mod queue;
mod registers;
mod schema;
mod search;
mod set;
pub mod size_limit;
pub mod tally;
mod tenants;
pub mod tokens;
mod unique;

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, MutexGuard};

pub use client::{Client, numbers};
use quorumlite::{Consistency, Node, Statement};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::invariants::exactly_once::Ledger;
use crate::invariants::feed_replay::Deliveries;
use crate::invariants::fresh_reads::Increments;
use crate::invariants::guards::Tenures;
use crate::invariants::page_history::Chain;
use crate::invariants::session_index::Indexes;
use crate::lock::Locked;
use crate::plan::Workload;
use crate::rng;
use crate::world::world;

/// The requests and responses of all clients.
#[derive(Default)]
struct Histories {
    registers: registers::Registers,
    set: set::Set,
    lists: list_append::History,
    queue: queue::Queue,
    names: names::Names,
    flags: BTreeMap<&'static str, flags::Flags>,
    tenants: tenants::Tenants,
    shapes: Ledger,
    documents: Ledger,
    tally: Ledger,
    unique: unique::Claims,
    tenures: [Tenures; 2],
    /// The number of migrations that the application has, and of those that a call has applied.
    migrations: (u64, u64),
    increments: Increments,
    indexes: Indexes,
    feed: Deliveries,
    pages: [Chain; 2],
    outboxes: BTreeMap<usize, outbox::History>,
}

fn histories() -> MutexGuard<'static, Histories> {
    static HISTORIES: LazyLock<Mutex<Histories>> = LazyLock::new(Mutex::default);
    HISTORIES.locked()
}

impl Workload {
    fn schema(self) -> &'static [&'static str] {
        match self {
            Workload::Registers => registers::SCHEMA,
            Workload::Set => set::SCHEMA,
            Workload::ListAppend => list_append::SCHEMA,
            Workload::Bank => bank::SCHEMA,
            Workload::Queue => queue::SCHEMA,
            Workload::Names => names::SCHEMA,
            Workload::Counter | Workload::Load | Workload::Flags | Workload::Tenants => &[],
            Workload::SizeLimit => size_limit::SCHEMA,
            Workload::Schema => schema::SCHEMA,
            Workload::Search => search::SCHEMA,
            Workload::Feed => feed::SCHEMA,
            Workload::Unique => unique::SCHEMA,
            Workload::Locks => locks::SCHEMA,
            Workload::Migrations => migrations::SCHEMA,
        }
    }

    async fn step(self, client: &Client) -> Option<()> {
        match self {
            Workload::Registers => registers::step(client).await,
            Workload::Set => set::step(client).await,
            Workload::ListAppend => list_append::step(client).await,
            Workload::Bank => bank::step(client).await,
            Workload::Queue => queue::step(client).await,
            Workload::Names => names::step(client).await,
            Workload::Counter => counter::step(client).await,
            Workload::Schema => schema::step(client).await,
            Workload::Search => search::step(client).await,
            Workload::Feed => feed::step(client).await,
            Workload::Unique => unique::step(client).await,
            Workload::Locks => locks::step(client).await,
            Workload::Migrations => migrations::step(client).await,
            Workload::Load => load::step(client).await,
            Workload::Flags => flags::step(client).await,
            Workload::Tenants => tenants::step(client).await,
            Workload::SizeLimit => size_limit::step(client).await,
        }
    }

    async fn verify(self, client: &Client) -> Option<()> {
        match self {
            Workload::Registers => registers::verify(client).await,
            Workload::Set => set::verify(client).await,
            Workload::ListAppend => list_append::verify(client).await,
            Workload::Bank => bank::verify(client).await,
            Workload::Queue => queue::verify(client).await,
            Workload::Names => names::verify(client).await,
            Workload::Counter => Some(()),
            Workload::Schema => schema::verify(client).await,
            Workload::Search => search::verify(client).await,
            Workload::Feed => feed::verify(client).await,
            Workload::Unique => unique::verify(client).await,
            Workload::Locks => locks::verify(client).await,
            Workload::Migrations => migrations::verify(client).await,
            Workload::Load => load::verify(client).await,
            Workload::Flags => flags::verify(client.machine, client.node.clone()).await,
            Workload::Tenants => tenants::verify(client).await,
            Workload::SizeLimit => size_limit::verify(client).await,
        }
    }
}

/// Runs the clients of `machine` until the run quiesces.
pub async fn run_clients(machine: usize, node: Node) {
    let client = Client::new(machine, node);
    let plan = &world().plan;
    while create_schema(&client).await.is_none() {
        sleep(rng::millis(50..=200)).await;
    }
    let mut clients = JoinSet::new();
    if world().is_device(machine) {
        clients.spawn(outbox::run(machine, client.clone()));
    }
    if plan.token_devices > 0 {
        clients.spawn(tokens::run(machine, client.node.clone()));
    }
    if plan.devices + plan.token_devices > 0 {
        clients.spawn(jobs::run(machine, client.node.clone()));
    }
    for _ in (0..=plan.clients).filter(|_| plan.has_places) {
        clients.spawn(pages::run());
    }
    for client in std::iter::repeat_n(client, plan.clients) {
        clients.spawn(async move {
            while !world().is_quiescing() {
                rng::pick(&plan.workloads).step(&client).await;
                // Sometimes skip the pause: only then can a node lag behind its own client.
                if !rng::one_in(4) {
                    sleep(rng::up_to(plan.think_time)).await;
                }
            }
        });
    }
    clients.join_all().await;
}

/// Runs the clients of a device with a token until the run quiesces.
pub async fn run_token_clients(machine: usize, node: Node) {
    tokio::join!(tokens::run(machine, node.clone()), jobs::run(machine, node));
}

/// Makes sure that the local copy has the tables. Any number of nodes may do so at once.
pub async fn create_schema(client: &Client) -> Option<()> {
    let look = "SELECT count(*) FROM sqlite_schema WHERE name = 'ballast'";
    while client.numbers(look, Consistency::Session).await? == [0] {
        let all = world().plan.workloads.iter().flat_map(|workload| workload.schema());
        let all = all.chain(outbox::SCHEMA.iter().filter(|_| world().plan.devices > 0));
        let all = all
            .chain(counter::SCHEMA)
            .chain(tally::SCHEMA)
            .chain(ballast::SCHEMA)
            .map(|sql| Statement::from(*sql));
        client.write_all("the schema", all.collect()).await.ok()?;
    }
    Some(())
}

/// Runs a write and a linearizable read. `None` if either fails.
pub async fn probe(machine: usize, node: Node) -> Option<()> {
    let client = Client::new(machine, node);
    create_schema(&client).await?;
    // On slow links, a turn of every node at the write lock outlasts an ordinary timeout, and a
    // retry starts at the end of the queue.
    let timeout = Some(client::timeout() + world().plan.latency * 40);
    let options = quorumlite::WriteOptions { timeout, key: None };
    let sql = "REPLACE INTO ballast VALUES (0, random())";
    client.call(sql, client.node.execute_with(sql.into(), options)).await.ok()?;
    client.numbers("SELECT 1", Consistency::Linearizable).await.map(drop)
}

/// Checks the database against all client histories. `None` if it is currently unreadable.
pub async fn verify(machine: usize, node: Node) -> Option<()> {
    let client = Client::new(machine, node);
    for workload in &world().plan.workloads {
        workload.verify(&client).await?;
    }
    tally::verify(&client).await
}
