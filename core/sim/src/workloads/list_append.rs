//! Transactions in every mode, and single writes, that read lists and append to them. An append is
//! one statement, or a read followed by a write of the longer list.

use quorumlite::{Consistency, ErrorCode, Params, Result, Statement, TransactionMode, Value};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::client::{self, Client};
use super::connection::Connection;
use super::histories;
use crate::invariants::exactly_once::Outcome;
use crate::invariants::serializable::{self, Step};
use crate::rng;
use crate::trace::{note, require};
use crate::world::world;

pub const SCHEMA: &[&str] =
    &["CREATE TABLE IF NOT EXISTS lists(id INTEGER PRIMARY KEY, items TEXT)"];

/// Takes a list and a number.
const APPEND: &str = "INSERT INTO lists VALUES (?1, ' ' || ?2) ON CONFLICT DO UPDATE SET items = \
                      items || excluded.items";

/// The number of active lists, and the number of appends after which one is replaced.
const IN_USE: usize = 3;
const APPENDS: i64 = 12;

#[derive(Default)]
pub struct History {
    transactions: Vec<serializable::Transaction>,
    moments: usize,
    appends: i64,
}

impl History {
    fn moment(&mut self) -> usize {
        self.moments += 1;
        self.moments
    }

    fn begin(&mut self) -> usize {
        let began = self.moment();
        let outcome = Outcome::NotApplied;
        self.transactions.push(serializable::Transaction {
            began,
            ended: None,
            outcome,
            steps: Vec::new(),
        });
        self.transactions.len() - 1
    }

    fn any_list(&self) -> i64 {
        self.appends / APPENDS + rng::below(IN_USE) as i64
    }

    /// The number that transaction `id` is to append.
    fn append(&mut self, id: usize, list: i64) -> i64 {
        self.appends += 1;
        self.transactions[id].steps.push(Step::Append(list, self.appends));
        self.appends
    }
}

/// Runs one transaction, or several at once so that their commits are pipelined. All start with the
/// same list.
pub async fn step(client: &Client) -> Option<()> {
    let list = histories().lists.any_list();
    let mut tasks = JoinSet::new();
    for client in std::iter::repeat_n(client.clone(), rng::pick(&[1, 1, 2, 4])) {
        tasks.spawn(async move {
            match rng::below(8) {
                0 => single_write(&client, list).await,
                1 | 2 => transaction(&client, Kind::Snapshot, list).await,
                3 => {
                    transaction(&client, Kind::ReadingHolder, list).await?;
                    // Everything that the holder has read must be committed by now.
                    transaction(&client, Kind::Snapshot, list).await
                }
                _ => transaction(&client, Kind::Writer, list).await,
            }
        });
    }
    tasks.join_all().await.into_iter().collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Read-only and linearizable.
    Snapshot,
    /// Takes the write lock and writes nothing.
    ReadingHolder,
    /// Appends at least once.
    Writer,
}

async fn single_write(client: &Client, list: i64) -> Option<()> {
    let id = histories().lists.begin();
    let statement = Statement::new(APPEND, append_params(id, list));
    commit(id, client.write(statement)).await
}

async fn transaction(client: &Client, kind: Kind, list: i64) -> Option<()> {
    let id = histories().lists.begin();
    if kind == Kind::ReadingHolder {
        // Its reads are not linearizable, so it may be ordered before its start.
        histories().lists.transactions[id].began = 0;
    }
    let work = client.call(format!("transaction {id} ({kind:?})"), prepare(client, id, kind, list));
    // Cancel some transactions, which may be waiting for the lock or holding it.
    let connection = if rng::one_in(12) {
        timeout(rng::millis(0..=100), work).await.ok()?.ok()?
    } else {
        work.await.ok()?
    };
    if rng::one_in(8) {
        return client.call(format!("roll back {id}"), connection.rollback()).await.ok();
    }
    commit(id, client.call(format!("commit {id}"), connection.commit())).await
}

/// Awaits the `call` that commits transaction `id`, and records its outcome.
async fn commit<T>(id: usize, call: impl Future<Output = Result<T>>) -> Option<()> {
    histories().lists.transactions[id].outcome = Outcome::Unknown;
    let steps = histories().lists.transactions[id].steps.clone();
    note!("transaction {id} is {steps:?}");
    let result = call.await;
    let history = &mut histories().lists;
    history.transactions[id].ended = Some(history.moment());
    history.transactions[id].outcome = Outcome::of(&result);
    result.ok().map(drop)
}

/// Runs a transaction up to its commit.
async fn prepare(client: &Client, id: usize, kind: Kind, list: i64) -> Result<Connection> {
    let connection = match kind {
        Kind::Snapshot => Connection::snapshot(client, Consistency::Linearizable)?,
        Kind::ReadingHolder => Connection::begin(client, TransactionMode::Immediate).await?,
        Kind::Writer => Connection::begin(client, client::mode()).await?,
    };
    let result = run_statements(&connection, id, kind, list).await;
    if result.as_ref().is_err_and(|error| error.code() == ErrorCode::BusyWriteLockLost) {
        world().count("lost-locks");
        let is_refused = connection.commit().await.is_err();
        require!(is_refused, "transaction {id} commits after it lost the write lock");
    }
    result.map(|()| connection)
}

async fn run_statements(connection: &Connection, id: usize, kind: Kind, first: i64) -> Result<()> {
    let steps = rng::within(1..=4);
    let must_write = rng::below(steps);
    let pauses = rng::one_in(2);
    for step in 0..steps {
        let list = if step == 0 { first } else { histories().lists.any_list() };
        let writes = kind == Kind::Writer && (step == must_write || rng::one_in(3));
        if writes && rng::one_in(2) {
            connection.write(APPEND, vec![append_params(id, list)]).await?;
        } else {
            let rows = connection.read(&select(connection, list)).await?;
            let items = rows.values().first().and_then(|row| row[0].as_str()).unwrap_or_default();
            histories().lists.transactions[id].steps.push(Step::Read(list, parse(items)));
            if writes {
                let number = histories().lists.append(id, list);
                let sql = format!("REPLACE INTO lists VALUES ({list}, '{items} {number}')");
                connection.write(&sql, vec![Params::default()]).await?;
            }
        }
        if kind == Kind::Writer && rng::one_in(10) {
            append_many(connection, id, list).await?;
        }
        if rng::one_in(40) {
            // This exceeds the idle timeout of half of the sessions.
            sleep(rng::millis(500..=1500)).await;
        } else if pauses {
            client::random_pause().await;
        }
    }
    Ok(())
}

/// Appends several numbers at once, within nested savepoints that may be rolled back.
async fn append_many(connection: &Connection, id: usize, list: i64) -> Result<()> {
    let mut savepoints = Vec::new();
    for _ in 0..3 {
        if rng::one_in(3) {
            connection.savepoint().await?;
            savepoints.push(histories().lists.transactions[id].steps.len());
        }
        let count = rng::within(1..=3);
        let rows = (0..count).map(|_| append_params(id, list)).collect();
        connection.write(APPEND, rows).await?;
    }
    while let Some(steps) = savepoints.pop() {
        let undo = rng::one_in(2);
        connection.end_savepoint(undo).await?;
        if undo {
            histories().lists.transactions[id].steps.truncate(steps);
        }
    }
    Ok(())
}

/// Records an append by transaction `id`, and returns the parameters of [`APPEND`].
fn append_params(id: usize, list: i64) -> Params {
    let number = histories().lists.append(id, list);
    [Value::Integer(list), Value::Integer(number)].into()
}

/// A query for `list`. The leader cannot run one that needs the session's table or function.
fn select(connection: &Connection, list: i64) -> String {
    match connection {
        Connection::Sql(session) if session.has_temporary() && rng::one_in(2) => {
            format!("SELECT identity(items) FROM lists WHERE id = {list}")
        }
        Connection::Sql(session) if session.has_temporary() => {
            format!("SELECT items FROM lists WHERE id = {list} AND id NOT IN scratch")
        }
        _ => format!("SELECT items FROM lists WHERE id = {list}"),
    }
}

fn parse(items: &str) -> Vec<i64> {
    items.split_whitespace().map(|number| number.parse().expect("a number")).collect()
}

pub async fn verify(client: &Client) -> Option<()> {
    let rows = client.read("SELECT id, items FROM lists", Consistency::Linearizable).await?;
    let list = |row: &Vec<Value>| Some((row[0].as_i64()?, parse(row[1].as_str()?)));
    let lists = rows.values().iter().filter_map(list).collect();
    serializable::check(&histories().lists.transactions, &lists);
    Some(())
}
