//! Transactions on all nodes stay serializable while leaders are killed and suspended.
//!
//! Three processes run [`child_node`]. Each caller saves its observations to a file before
//! committing.

use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite::{
    Config, Consistency, ErrorKind, Node, Result, Rows, Transaction, TransactionMode,
    TransactionOptions, Value,
};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::support::process::{self, Processes, now};
use crate::support::serializable::{Attempt, CommitOutcome, Step, check, format_rows};
use crate::support::{eventually_sync, query};

const MEMBER: &str = "transactions::child_node";
/// In each process.
const CALLERS: usize = 3;
/// How often the leader is killed, and how often suspended.
const KILLS: usize = 10;
const PAUSES: usize = 3;

const SCHEMA: &[&str] = &[
    "CREATE TABLE history(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)",
    "CREATE TABLE list(id INTEGER PRIMARY KEY, names TEXT)",
    "INSERT INTO list VALUES (0, ''), (1, ''), (2, ''), (3, '')",
    "CREATE TABLE account(id INTEGER PRIMARY KEY, balance INTEGER)",
    "INSERT INTO account VALUES (0, 100), (1, 100), (2, 100), (3, 100)",
    "CREATE TABLE duty(person INTEGER PRIMARY KEY, here INTEGER)",
    "INSERT INTO duty VALUES (0, 1), (1, 1), (2, 1), (3, 1)",
    "CREATE TABLE counter(n INTEGER)",
    "INSERT INTO counter VALUES (0)",
    "CREATE TABLE booking(room INTEGER, hour INTEGER, name TEXT)",
];

#[derive(Serialize, Deserialize)]
enum Line {
    Attempt(Attempt),
    CommitOutcome(CommitOutcome),
}

// ---- the child ---------------------------------------------------------------------------------

/// The entry point of the child process, not a test.
#[test]
fn child_node() {
    let Some(config) = process::setup() else { return };
    let file = File::options().create(true).append(true).open(history(&config));
    let file = Arc::new(file.expect("a file"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let node = runtime.block_on(Node::open(config)).expect("the child opens");
    let (stop, stopped) = watch::channel(false);
    let mut callers = JoinSet::new();
    let committed = Arc::new(AtomicU64::new(0));
    process::serve(|order| match order {
        ["state"] => node.status().expect("a status").state.to_owned(),
        ["committed"] => committed.load(Ordering::Relaxed).to_string(),
        ["create"] => {
            runtime.block_on(node.execute_batch(SCHEMA.iter().copied())).expect("the tables");
            String::new()
        }
        ["go"] => {
            let id = node.status().expect("a status").node_id;
            for caller in 0..CALLERS {
                let name = format!("{id}-{}-{caller}", std::process::id());
                let calls =
                    call(node.clone(), name, file.clone(), committed.clone(), stopped.clone());
                callers.spawn_on(calls, runtime.handle());
            }
            String::new()
        }
        ["stop"] => {
            stop.send_replace(true);
            runtime.block_on(async {
                while let Some(caller) = callers.join_next().await {
                    caller.expect("a caller");
                }
            });
            String::new()
        }
        ["read", sql @ ..] => {
            let sql = sql.join(" ");
            let rows = runtime.block_on(query(&node, &sql, Consistency::Linearizable));
            as_text(&rows.expect("a read"))
        }
        _ => panic!("what is {order:?}?"),
    });
}

fn history(config: &Config) -> std::path::PathBuf {
    config.dir().with_extension("history")
}

fn as_text(rows: &Rows) -> String {
    let text = |value: &Value| match value {
        Value::Integer(v) => v.to_string(),
        Value::Text(v) => v.clone(),
        other => format!("{other:?}"),
    };
    format_rows(rows.values().iter().map(|row| row.iter().map(text).collect()))
}

async fn call(
    node: Node,
    caller: String,
    file: Arc<File>,
    commits: Arc<AtomicU64>,
    stopped: watch::Receiver<bool>,
) {
    // Use a single write, so that a kill cannot tear the line.
    let note = |line: &Line| {
        let mut text = serde_json::to_string(line).expect("JSON");
        text.push('\n');
        (&*file).write_all(text.as_bytes()).expect("a line");
    };
    for number in 0_u32.. {
        if *stopped.borrow() {
            return;
        }
        let mode = match number % 4 {
            2 => TransactionMode::Deferred,
            3 => TransactionMode::Immediate,
            _ => TransactionMode::Optimistic,
        };
        let options = TransactionOptions { mode: Some(mode), ..TransactionOptions::default() };
        let transaction = node.begin(options).expect("the node is open");
        let name = format!("{caller}.{number}");
        let mut work = Work {
            transaction: &transaction,
            tried: Attempt { name: name.clone(), begun: now(), steps: Vec::new() },
        };
        if work.run(getrandom::u64().expect("a number")).await.is_err() {
            // The transaction was never sent.
            continue;
        }
        note(&Line::Attempt(work.tried));
        let committed = match transaction.commit().await {
            Ok(_) => true,
            Err(e) if e.kind() == ErrorKind::Conflict => false,
            // It may be applied.
            Err(_) => continue,
        };
        note(&Line::CommitOutcome(CommitOutcome { name, at: now(), committed }));
        commits.fetch_add(committed.into(), Ordering::Relaxed);
    }
}

struct Work<'a> {
    transaction: &'a Transaction,
    tried: Attempt,
}

impl Work<'_> {
    async fn read(&mut self, sql: String) -> Result<i64> {
        let rows = self.transaction.query(&*sql, ()).await?;
        let first = rows.values().first().and_then(|row| row[0].as_i64());
        self.tried.steps.push(Step { sql, seen: Some(as_text(&rows)) });
        Ok(first.unwrap_or_default())
    }

    async fn write(&mut self, sql: String) -> Result<()> {
        self.transaction.execute(&*sql, ()).await?;
        self.tried.steps.push(Step { sql, seen: None });
        Ok(())
    }

    /// Runs a workload that exposes isolation anomalies.
    async fn run(&mut self, random: u64) -> Result<()> {
        let name = self.tried.name.clone();
        let a = random >> 8 & 3;
        let b = random >> 16 & 3;
        match random % 5 {
            0 => {
                // Using several lists allows dependency cycles.
                for id in [a, (a + 1 + b % 3) % 4] {
                    self.read(format!("SELECT names FROM list WHERE id = {id}")).await?;
                    self.write(format!(
                        "UPDATE list SET names = names || '{name} ' WHERE id = {id}"
                    ))
                    .await?;
                }
            }
            1 => {
                // A bank, with a sum of all accounts.
                self.read("SELECT sum(balance) FROM account".to_owned()).await?;
                let there =
                    self.read(format!("SELECT balance FROM account WHERE id = {a}")).await?;
                if there >= 10 {
                    for (id, change) in [(a, "- 10"), (b, "+ 10")] {
                        self.write(format!(
                            "UPDATE account SET balance = balance {change} WHERE id = {id}"
                        ))
                        .await?;
                    }
                }
            }
            2 => {
                // Write skew: the last one must not leave.
                let here = self.read("SELECT sum(here) FROM duty".to_owned()).await?;
                let change = if here > 1 {
                    format!("UPDATE duty SET here = 0 WHERE person = {a}")
                } else {
                    "UPDATE duty SET here = 1".to_owned()
                };
                self.write(change).await?;
            }
            3 => {
                let n = self.read("SELECT n FROM counter".to_owned()).await?;
                self.write(format!("UPDATE counter SET n = {}", n + 1)).await?;
            }
            _ => {
                // A phantom: a concurrent booking makes the predicate true.
                let hours = format!("room = {a} AND hour BETWEEN {b} AND {}", b + 2);
                let taken =
                    self.read(format!("SELECT count(*) FROM booking WHERE {hours}")).await?;
                let change = match taken {
                    0 => format!("INSERT INTO booking VALUES ({a}, {b}, '{name}')"),
                    _ => format!("DELETE FROM booking WHERE {hours}"),
                };
                self.write(change).await?;
            }
        }
        self.write(format!("INSERT INTO history(name) VALUES ('{name}')")).await
    }
}

// ---- the parent --------------------------------------------------------------------------------

/// Waits for more commits on every running node.
fn wait_for_progress(all: &mut Processes) {
    for member in all.others() {
        let mut committed = || member.ask("committed").parse::<u64>().expect("a number");
        let before = committed();
        eventually_sync("transactions commit", || (committed() > before + 3).then_some(()));
    }
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn transactions_are_serializable_while_leaders_are_killed_and_suspended() {
    let mut all = Processes::start(MEMBER, 3);
    all.others().next().expect("it runs").ask("create");
    all.others().for_each(|member| _ = member.ask("go"));
    for round in 0..KILLS + PAUSES {
        wait_for_progress(&mut all);
        let leader = all.leader();
        if round % 4 == 3 {
            let suspended = all.members[leader].take().expect("it runs");
            suspended.signal(Signal::STOP);
            wait_for_progress(&mut all);
            suspended.signal(Signal::CONT);
            all.members[leader] = Some(suspended);
        } else {
            all.kill(leader);
            wait_for_progress(&mut all);
            all.open(leader);
            all.members[leader].as_mut().expect("it runs").ask("go");
        }
    }
    all.others().for_each(|member| _ = member.ask("stop"));

    let member = all.members[0].as_mut().expect("it runs");
    let mut read = |sql: &str| member.ask(&format!("read {sql}"));
    let names = read("SELECT name FROM history ORDER BY id");
    let order: Vec<String> = names.split(';').map(str::to_owned).collect();
    let last = [
        "SELECT * FROM list ORDER BY id",
        "SELECT * FROM account ORDER BY id",
        "SELECT * FROM duty ORDER BY person",
        "SELECT n FROM counter",
        "SELECT * FROM booking ORDER BY room, hour, name",
    ]
    .map(|sql| Step { sql: sql.to_owned(), seen: Some(read(sql)) });
    let mut tried = Vec::new();
    let mut ended = Vec::new();
    for id in 1..=3 {
        let lines = std::fs::read_to_string(all.dir.path().join(format!("n{id}.history")));
        for line in lines.expect("a history").lines() {
            match serde_json::from_str(line).expect("a whole line") {
                Line::Attempt(transaction) => tried.push(transaction),
                Line::CommitOutcome(end) => ended.push(end),
            }
        }
    }
    check(SCHEMA, &tried, &ended, &order, &last).unwrap_or_else(|error| panic!("{error}"));
    let refused = ended.iter().filter(|end| !end.committed).count();
    println!("{} applied, {refused} refused, {} unknown", order.len(), tried.len() - ended.len());
    assert!(order.len() > 100 && refused > 10, "{} applied, {refused} refused", order.len());
}
