//! Databases that are created, written and dropped under a few names (`docs/guides/databases.md`).
//! Each creation has a number, its generation. A name is a register of generations, in which 0
//! stands for no database. A row stays in the generation to which it was written, and appears in no
//! other.

use std::collections::BTreeMap;

use quorumlite::{Consistency, ErrorCode, ErrorKind, Migration};

use super::client::{self, Client};
use super::histories;
use crate::invariants::current_value::{Moment, Promise, Register};
use crate::invariants::exactly_once::{Outcome, check_repeat};
use crate::rng;
use crate::trace::{note, require};
use crate::world::world;

const NAMES: [&str; 2] = ["tenants/a", "tenants/b"];
/// The database exists already, or does not exist.
const REFUSALS: &[ErrorKind] = &[ErrorKind::Config];

#[derive(Default)]
pub struct Tenants {
    registers: [Register; NAMES.len()],
    last_number: i64,
    /// The generation of each row that was acknowledged or read.
    generations: BTreeMap<i64, i64>,
    acknowledged: Vec<i64>,
}

impl Tenants {
    /// For a generation or a row.
    fn next_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    fn report(&mut self, tenant: usize, began: Moment, generation: i64, promise: Promise) {
        note!("{} has generation {generation} ({promise:?}, from {began:?})", NAMES[tenant]);
        self.registers[tenant].report(began, generation, promise);
        self.registers[tenant].check_last(NAMES[tenant]);
    }

    fn see_row(&mut self, row: i64, generation: i64) {
        let earlier = self.generations.insert(row, generation);
        check_repeat(format_args!("the generation of row {row}"), earlier, generation);
    }
}

pub async fn step(client: &Client) -> Option<()> {
    let client = &client.expecting(REFUSALS);
    let tenant = usize::from(rng::one_in(4));
    let Some(database) = &open(client, tenant).await? else {
        return create(client, tenant).await;
    };
    let replace = async {
        rng::one_in(3).then_some(())?;
        drop_database(client, tenant).await;
        rng::one_in(2).then_some(())?;
        create(client, tenant).await
    };
    tokio::join!(replace, insert(database, tenant));
    read(database, tenant, client::consistency()).await
}

/// The inner `None` means that there is no such database.
async fn open(client: &Client, tenant: usize) -> Option<Option<Client>> {
    let name = NAMES[tenant];
    let began = histories().tenants.registers[tenant].now();
    match client.call(format!("open {name}"), client.node.database(name)).await {
        Ok(node) => Some(Some(Client::new(client.machine, node).expecting(REFUSALS))),
        Err(error) if error.code() == ErrorCode::ConfigDatabaseUnknown => {
            // A device answers from its own copy while it is offline.
            if !world().is_device(client.machine) {
                histories().tenants.report(tenant, began, 0, Promise::Acknowledged);
            }
            Some(None)
        }
        Err(_) => None,
    }
}

async fn create(client: &Client, tenant: usize) -> Option<()> {
    let name = NAMES[tenant];
    let generation = histories().tenants.next_number();
    let sql = format!("CREATE TABLE notes(number); INSERT INTO notes VALUES ({generation})");
    let schema = vec![Migration::sql(1, "notes", sql)];
    let began = histories().tenants.registers[tenant].begin_write(generation);
    let create = client.node.create_database(name, Some(schema.into()));
    let result = client.call(format!("create {name} as {generation}"), create).await;
    histories().tenants.registers[tenant].end_write(began, Outcome::of(&result));
    result.ok()?;
    // The name was free.
    histories().tenants.report(tenant, began, 0, Promise::Acknowledged);
    Some(())
}

async fn drop_database(client: &Client, tenant: usize) {
    let name = NAMES[tenant];
    let began = histories().tenants.registers[tenant].begin_write(0);
    let result = client.call(format!("drop {name}"), client.node.drop_database(name)).await;
    histories().tenants.registers[tenant].end_write(began, Outcome::of(&result));
    if result.is_ok() {
        world().count("dropped-databases");
    }
}

async fn insert(database: &Client, tenant: usize) -> Option<()> {
    client::random_pause().await;
    let row = histories().tenants.next_number();
    let first_row = "SELECT number FROM notes WHERE rowid = 1";
    let sql = format!("INSERT INTO notes VALUES ({row}) RETURNING ({first_row})");
    let began = histories().tenants.registers[tenant].now();
    let rows = if rng::one_in(2) {
        database.write(sql).await.ok()?.rows
    } else {
        let work = async {
            let transaction = database.node.begin(client::transaction())?;
            let rows = transaction.execute(&sql, ()).await?.rows().clone();
            client::random_pause().await;
            transaction.commit().await.map(|_| rows)
        };
        database.call(format!("{sql} in a transaction"), work).await.ok()?
    };
    let generation = client::numbers(&rows)[0];
    let tenants = &mut histories().tenants;
    tenants.report(tenant, began, generation, Promise::Written);
    tenants.see_row(row, generation);
    tenants.acknowledged.push(row);
    Some(())
}

async fn read(database: &Client, tenant: usize, level: Consistency) -> Option<()> {
    let promise = Promise::of_read(level);
    let began = histories().tenants.registers[tenant].now();
    let acknowledged = histories().tenants.acknowledged.clone();
    let rows = database.numbers("SELECT number FROM notes ORDER BY rowid", level).await?;
    let generation = rows[0];
    let tenants = &mut histories().tenants;
    tenants.report(tenant, began, generation, promise);
    for (position, row) in rows.iter().enumerate() {
        require!(!rows[..position].contains(row), "row {row} was inserted twice");
        tenants.see_row(*row, generation);
    }
    for row in acknowledged {
        let is_due = promise != Promise::Committed && tenants.generations[&row] == generation;
        require!(!is_due || rows.contains(&row), "generation {generation} has lost row {row}");
    }
    Some(())
}

pub async fn verify(client: &Client) -> Option<()> {
    for (tenant, name) in NAMES.iter().enumerate() {
        if let Some(database) = open(&client.expecting(REFUSALS), tenant).await? {
            read(&database, tenant, Consistency::Linearizable).await?;
        }
        histories().tenants.registers[tenant].check_all(name);
    }
    Some(())
}
