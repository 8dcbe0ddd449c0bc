//! Members and devices with tokens append to the databases that those tokens cover. Whatever a
//! device reads must be a committed state: the beginning of one list (`docs/concepts/devices.md`).

use std::sync::{LazyLock, Mutex, MutexGuard};

use quorumlite::{Consistency, ErrorKind, Migration, Node, Rights, params};
use tokio::time::sleep;

use super::client::Client;
use super::jobs;
use super::outbox::check_view;
use crate::identity::name;
use crate::invariants::exactly_once::{Ledger, Outcome};
use crate::lock::Locked;
use crate::rng;
use crate::trace::require;
use crate::world::world;

const DATABASES: [&str; 2] = ["till/0", "till/1"];
const SCHEMA: &str = "CREATE TABLE sale(number, padding)";
const INSERT: &str = "INSERT INTO sale VALUES (?, zeroblob(?))";
const LIST: &str = "SELECT number FROM sale ORDER BY rowid";

/// The writes and reads of one database.
#[derive(Default)]
struct History {
    ledger: Ledger,
    /// The longest list that any node has read.
    longest: Vec<i64>,
}

fn history(database: usize) -> MutexGuard<'static, History> {
    static HISTORIES: LazyLock<[Mutex<History>; 2]> = LazyLock::new(Default::default);
    HISTORIES[database].locked()
}

/// Creates the databases on the member `machine`, and issues a token for them.
pub async fn issue(machine: usize, node: Node) -> Option<String> {
    let client = Client::new(machine, node).expecting(&[ErrorKind::Config]);
    for database in DATABASES {
        if client.node.database(database).await.is_err() {
            let schema = vec![Migration::sql(1, "sales", SCHEMA)];
            let create = client.node.create_database(database, Some(schema.into()));
            client.call(format!("create {database}"), create).await.ok()?;
        }
    }
    // A request that has timed out may still arrive, and would replace a token of the same name.
    let token_name = format!("till-{}", rng::below(usize::MAX));
    let patterns = Some(vec!["till/*".to_owned()]);
    let issue = client.node.issue_token(&token_name, Rights::Write, None, patterns);
    client.call("issue a token", issue).await.ok()
}

/// Writes and reads until the run quiesces.
pub async fn run(machine: usize, node: Node) {
    while !world().is_quiescing() {
        step(machine, node.clone()).await;
        sleep(rng::up_to(world().plan.think_time)).await;
    }
}

/// Appends to one database, and reads it.
async fn step(machine: usize, node: Node) -> Option<()> {
    let database = rng::below(DATABASES.len());
    let client = Client::new(machine, node.database(DATABASES[database]).await.ok()?);
    let number = history(database).ledger.begin();
    let bytes = rng::pick(&[1, 1, 5000]);
    if world().has_token(machine) {
        check_view(&client, INSERT, LIST).await;
    }
    if world().has_token(machine) && rng::one_in(2) {
        let outbox = client.node.outbox();
        let add = outbox.add(INSERT, params![number, bytes]);
        client.call(format!("add {number} to the outbox"), add).await.ok()?;
        history(database).ledger.end(number, Outcome::Applied);
        return Some(());
    }
    let written =
        client.write(format!("INSERT INTO sale VALUES ({number}, zeroblob({bytes}))")).await;
    history(database).ledger.end(number, Outcome::of(&written));
    let found = read(machine, &node, database, Consistency::Session).await?;
    let is_missed = written.is_ok() && !found.contains(&number);
    require!(!is_missed, "{} does not read its own write {number}", name(machine));
    Some(())
}

async fn read(
    machine: usize,
    node: &Node,
    database: usize,
    level: Consistency,
) -> Option<Vec<i64>> {
    let client = Client::new(machine, node.database(DATABASES[database]).await.ok()?);
    let found = client.numbers(LIST, level).await?;
    let longest = &mut history(database).longest;
    if found.starts_with(longest) {
        longest.clone_from(&found);
    }
    require!(longest.starts_with(&found), "{} reads {found:?} after {longest:?}", name(machine));
    Some(found)
}

/// Reads every database without the cluster. `None` if one is unreadable.
pub async fn read_locally(machine: usize, node: Node) -> Option<()> {
    for database in 0..DATABASES.len() {
        read(machine, &node, database, Consistency::Session).await?;
    }
    Some(())
}

/// `None` while the outbox of the device `machine` has pending writes.
pub async fn flush(machine: usize, node: Node) -> Option<()> {
    let outbox = node.outbox();
    Client::new(machine, node).call("flush the outbox", outbox.flush(None)).await.ok().map(drop)
}

/// Checks the outcome of every write on the device `machine`, and that it has no other database.
pub async fn verify(machine: usize, node: Node) -> Option<()> {
    for (database, database_name) in DATABASES.into_iter().enumerate() {
        let found = read(machine, &node, database, Consistency::Linearizable).await?;
        history(database).ledger.check(database_name, &found);
    }
    let mut stored = node.stored_databases().await.ok()?;
    stored.retain(|database| database != jobs::DATABASE);
    require!(stored == DATABASES, "{} has the databases {stored:?}", name(machine));
    Some(())
}
