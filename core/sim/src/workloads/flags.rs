//! Flags that are set and cleared with idempotent statements. Several clients have the same
//! [`Goal`], and retry on the same connection, so most of their writes change nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumlite::{Consistency, ErrorKind, Migration, Node};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::client::{self, Client};
use super::histories;
use super::interface::{self, Failure, Interface};
use crate::invariants::current_value::{Moment, Promise, Register};
use crate::trace::note;
use crate::world::world;
use crate::{kernel, rng};

/// Each has its own write lock, so one fault meets several states of a lock.
pub const DATABASES: [&str; 4] = ["flags/a", "flags/b", "flags/c", "flags/d"];
const SCHEMA: &str = "CREATE TABLE flags(id INTEGER PRIMARY KEY, value, padding)";
/// A change does not fit into one packet.
const PADDING_BYTES: usize = 1500;
/// This keeps the databases small.
const MAX_FLAGS: u64 = 50;
const ATTEMPTS: usize = 5;

/// The history of one database.
#[derive(Default)]
pub struct Flags {
    registers: BTreeMap<u64, Register>,
    goal: Option<Goal>,
}

/// The value that a flag is to get.
#[derive(Clone)]
pub struct Goal {
    database: &'static str,
    flag: u64,
    /// 0 or 1. A flag without a row is 0.
    value: i64,
    /// Whether a write of it has succeeded.
    reached: watch::Sender<bool>,
}

/// When a client writes, in simulated time.
#[derive(Clone, Copy)]
pub struct Schedule {
    pub start: Duration,
    /// It neither waits for others nor retries after this.
    pub end: Duration,
    /// It writes only after another client has reached the goal.
    pub waits: bool,
}

fn history<T>(database: &'static str, change: impl FnOnce(&mut Flags) -> T) -> T {
    change(histories().flags.entry(database).or_default())
}

impl Goal {
    /// Inverts the last flag of `database`, or sets another one.
    pub fn next(database: &'static str) -> Goal {
        history(database, |flags| {
            let (flag, value) = match &flags.goal {
                None => (rng::pick(&[0, 1]), 1),
                Some(last) if last.is_reached() && rng::one_in(2) => (last.flag, 1 - last.value),
                Some(last) => ((last.flag + 1) % MAX_FLAGS, 1),
            };
            let reached = watch::Sender::new(false);
            flags.goal.insert(Goal { database, flag, value, reached }).clone()
        })
    }

    pub fn is_reached(&self) -> bool {
        *self.reached.borrow()
    }

    async fn wait_until_reached(&self, end: Duration) {
        let mut reached = self.reached.subscribe();
        _ = timeout(end.saturating_sub(kernel::now()), reached.wait_for(|is_so| *is_so)).await;
    }

    fn register<T>(&self, change: impl FnOnce(&mut Register) -> T) -> T {
        history(self.database, |flags| change(flags.registers.entry(self.flag).or_default()))
    }

    fn report(&self, began: Moment, rows: &[i64], promise: Promise) {
        let name = name(self.database, self.flag);
        let value = rows.first().copied().unwrap_or(0);
        note!("{name} is {value} ({promise:?}, from {began:?})");
        self.register(|register| {
            register.report(began, value, promise);
            register.check_last(&name);
        });
    }

    fn query(&self) -> String {
        format!("SELECT value FROM flags WHERE id = {}", self.flag)
    }

    /// A statement after which the flag has the value. An even flag has a row only while it is set.
    fn statement(&self) -> String {
        let Goal { flag, value, .. } = *self;
        let mut random = fastrand::Rng::with_seed(flag * 2 + value as u64);
        let padding: String = (0..PADDING_BYTES).map(|_| random.alphanumeric()).collect();
        let row = format!("INTO flags VALUES ({flag}, {value}, '{padding}')");
        let columns = format!("value = {value}, padding = '{padding}'");
        match (flag % 2, value) {
            (0, 0) => format!("DELETE FROM flags WHERE id = {flag}"),
            (0, _) if rng::one_in(3) => format!("INSERT {row}"),
            (0, _) => format!("INSERT OR IGNORE {row}"),
            (_, 0) => format!("UPDATE flags SET {columns} WHERE id = {flag}"),
            _ if rng::one_in(3) => format!("REPLACE {row}"),
            _ => format!("INSERT {row} ON CONFLICT DO UPDATE SET {columns}"),
        }
    }
}

fn name(database: &str, flag: u64) -> String {
    format!("flag {flag} of {database}")
}

pub(super) async fn step(client: &Client) -> Option<()> {
    let database = DATABASES[0];
    let current = history(database, |flags| flags.goal.clone());
    let repeated = current.filter(|goal| !goal.is_reached() || rng::one_in(3));
    let goal = repeated.unwrap_or_else(|| Goal::next(database));
    let start = kernel::now();
    let schedule = Schedule { start, end: start + rng::millis(0..=2000), waits: rng::one_in(4) };
    pursue(client.machine, client.node.clone(), goal, schedule).await
}

/// Writes the flag of `goal` on one connection, and reads it as soon as any client has succeeded.
pub async fn pursue(machine: usize, node: Node, goal: Goal, schedule: Schedule) -> Option<()> {
    let client = open(machine, node, goal.database).await?;
    let interface = Interface::open(&client).await?;
    let reader = async {
        // This may give the node a read lease.
        read(&client, &goal).await;
        goal.wait_until_reached(schedule.end).await;
        read(&client, &goal).await;
    };
    tokio::join!(reader, write_with_retries(&interface, &goal, schedule));
    interface.close().await;
    Some(())
}

/// A client of `database`, which is created if necessary.
async fn open(machine: usize, node: Node, database: &str) -> Option<Client> {
    let client = Client::new(machine, node).expecting(&[ErrorKind::Config]);
    let mut opened = client.call(format!("open {database}"), client.node.database(database)).await;
    if opened.as_ref().is_err_and(|error| error.kind() == ErrorKind::Config) {
        let schema = vec![Migration::sql(1, "flags", SCHEMA)];
        let create = client.node.create_database(database, Some(schema.into()));
        opened = client.call(format!("create {database}"), create).await;
    }
    Some(Client::new(machine, opened.ok()?).expecting(&[ErrorKind::Constraint]))
}

pub async fn create_databases(machine: usize, node: Node) -> Option<()> {
    for database in DATABASES {
        open(machine, node.clone(), database).await?;
    }
    Some(())
}

async fn read(client: &Client, goal: &Goal) {
    let level = world().plan.flag_reads;
    let began = goal.register(Register::now);
    if let Some(rows) = client.numbers(&goal.query(), level).await {
        goal.report(began, &rows, Promise::of_read(level));
    }
}

async fn write_with_retries(interface: &Interface, goal: &Goal, schedule: Schedule) {
    if schedule.waits {
        // This fills the connection's cache, and brings the write lock to its node.
        rewrite(interface, goal).await;
        goal.wait_until_reached(schedule.end).await;
    } else {
        sleep(schedule.start.saturating_sub(kernel::now())).await;
        client::random_pause().await;
    }
    for _ in 0..ATTEMPTS {
        let result = if schedule.waits && !rng::one_in(4) {
            rewrite(interface, goal).await
        } else {
            write(interface, goal).await
        };
        if rng::one_in(4) {
            read_on_connection(interface, goal).await;
        }
        if result.is_some() || kernel::now() > schedule.end {
            return;
        }
        world().count("retried-writes");
    }
}

async fn read_on_connection(interface: &Interface, goal: &Goal) {
    let began = goal.register(Register::now);
    if let Some(rows) = interface.read(&goal.query()).await {
        goal.report(began, &rows, Promise::of_read(interface.level));
    }
}

/// Gives the flag the value that it has.
async fn rewrite(interface: &Interface, goal: &Goal) -> Option<()> {
    let began = goal.register(Register::now);
    let sql = format!("UPDATE flags SET value = value WHERE id = {} RETURNING value", goal.flag);
    let rows = interface.write(&goal.query(), &sql).await.ok()?;
    goal.report(began, &rows, Promise::Written);
    world().count("unchanged-writes");
    Some(())
}

async fn write(interface: &Interface, goal: &Goal) -> Option<()> {
    let began = goal.register(|register| register.begin_write(goal.value));
    let answer = interface.write(&goal.query(), &goal.statement()).await;
    let outcome = interface::outcome(&answer);
    let name = name(goal.database, goal.flag);
    note!("{name} becomes {} ({outcome:?}, from {began:?})", goal.value);
    goal.register(|register| register.end_write(began, outcome));
    match &answer {
        Ok(_) => _ = goal.reached.send_replace(true),
        // Only a driver may be refused for a row that is still pending.
        Err(Failure::Native(error)) if error.kind() == ErrorKind::Constraint => {
            goal.report(began, &[1], Promise::Committed);
        }
        Err(_) => {}
    }
    answer.ok().map(drop)
}

pub async fn verify(machine: usize, node: Node) -> Option<()> {
    let databases: Vec<_> = histories().flags.keys().copied().collect();
    for database in databases {
        let client = open(machine, node.clone(), database).await?;
        let reads: BTreeMap<u64, Moment> = history(database, |flags| {
            flags.registers.iter_mut().map(|(flag, register)| (*flag, register.now())).collect()
        });
        let sql = "SELECT id FROM flags WHERE value";
        let set = client.numbers(sql, Consistency::Linearizable).await?;
        history(database, |flags| {
            for (flag, began) in reads {
                let register = flags.registers.entry(flag).or_default();
                register.report(began, set.contains(&(flag as i64)).into(), Promise::Linearizable);
                register.check_all(&name(database, flag));
            }
        });
    }
    Some(())
}
