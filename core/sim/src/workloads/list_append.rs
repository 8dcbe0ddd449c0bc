//! Interactive transactions that read lists and append to them, through `begin` and through sessions with BEGIN and COMMIT
//! as text. An append is one statement; or the list is read, and written back longer.

use quorumlite::{
    Consistency, Result, Rows, Session, SessionOptions, Transaction, TransactionOptions,
};

use super::client::{self, Client};
use super::histories;
use crate::invariants::exactly_once::Outcome;
use crate::invariants::serializable::{self, Step};
use crate::rng;
use crate::world::world;

pub const SCHEMA: &[&str] =
    &["CREATE TABLE IF NOT EXISTS lists(id INTEGER PRIMARY KEY, items TEXT)"];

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
        let (began, outcome) = (self.moment(), Outcome::NotApplied);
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

enum Open {
    Handle(Transaction),
    Text(Session),
}

impl Open {
    async fn begin(client: &Client, only_reads: bool) -> Result<Open> {
        if only_reads {
            let consistency = Some(Consistency::Linearizable);
            let options = TransactionOptions { read_only: true, consistency, ..Default::default() };
            return client.node.begin(options).map(Open::Handle);
        }
        if rng::one_in(2) {
            return client.node.begin(client::transaction()).map(Open::Handle);
        }
        let session = client.node.session(SessionOptions::default())?;
        session.execute("BEGIN", ()).await?;
        Ok(Open::Text(session))
    }

    async fn read(&self, sql: String) -> Result<Rows> {
        match self {
            Open::Handle(transaction) => transaction.query(sql, ()).await,
            Open::Text(session) => Ok(session.execute(sql, ()).await?.rows().clone()),
        }
    }

    async fn write(&self, sql: String) -> Result<()> {
        match self {
            Open::Handle(transaction) => transaction.execute(sql, ()).await.map(drop),
            Open::Text(session) => session.execute(sql, ()).await.map(drop),
        }
    }

    async fn commit(&self) -> Result<()> {
        match self {
            Open::Handle(transaction) => transaction.commit().await.map(drop),
            Open::Text(session) => session.execute("COMMIT", ()).await.map(drop),
        }
    }
}

pub async fn step(client: &Client) -> Option<()> {
    let id = histories().lists.begin();
    let open = client.call(format!("transaction {id}"), prepare(client, id)).await.ok()?;
    histories().lists.transactions[id].outcome = Outcome::Unknown;
    let steps = format!("{:?}", histories().lists.transactions[id].steps);
    let result = client.call(format!("commit {id} {steps}"), open.commit()).await;
    let history = &mut histories().lists;
    history.transactions[id].ended = Some(history.moment());
    history.transactions[id].outcome = Outcome::of(&result);
    Some(())
}

/// Runs a transaction up to its commit. A read-write one always writes; otherwise it would only have session
/// consistency.
async fn prepare(client: &Client, id: usize) -> Result<Open> {
    let only_reads = rng::one_in(4);
    let open = Open::begin(client, only_reads).await?;
    let steps = rng::within(1..=4);
    let must_write = rng::below(steps);
    for step in 0..steps {
        let list = histories().lists.any_list();
        let writes = !only_reads && (step == must_write || rng::one_in(3));
        if writes && rng::one_in(2) {
            let number = histories().lists.append(id, list);
            let or_else = "ON CONFLICT DO UPDATE SET items = items || excluded.items";
            open.write(format!("INSERT INTO lists VALUES ({list}, ' {number}') {or_else}")).await?;
        } else {
            let rows = open.read(select(list)).await?;
            let items = rows.values().first().and_then(|row| row[0].as_str()).unwrap_or_default();
            histories().lists.transactions[id].steps.push(Step::Read(list, parse(items)));
            if writes {
                let number = histories().lists.append(id, list);
                open.write(format!("REPLACE INTO lists VALUES ({list}, '{items} {number}')"))
                    .await?;
            }
        }
        client::random_pause().await;
    }
    Ok(open)
}

fn select(list: i64) -> String {
    match world().plan.has_long_reads && rng::one_in(4) {
        false => format!("SELECT items FROM lists WHERE id = {list}"),
        true => format!(
            "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 20000) \
             SELECT max(items) FROM c LEFT JOIN lists ON id = {list}"
        ),
    }
}

fn parse(items: &str) -> Vec<i64> {
    items.split_whitespace().map(|number| number.parse().expect("a number")).collect()
}

pub async fn verify(client: &Client) -> Option<()> {
    let rows = client.read("SELECT id, items FROM lists", Consistency::Linearizable).await?;
    let list = |row: &Vec<quorumlite::Value>| Some((row[0].as_i64()?, parse(row[1].as_str()?)));
    let lists = rows.values().iter().filter_map(list).collect();
    serializable::check(&histories().lists.transactions, &lists);
    Some(())
}
