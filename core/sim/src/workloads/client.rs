//! [`Client`]: a node handle that traces its calls and validates their errors.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use quorumlite::{
    Consistency, Database, ErrorKind, ExecuteResult, Node, ReadOptions, Result, Rows, Statement,
    TransactionMode, TransactionOptions, WriteOptions,
};

use super::caller::either;
use crate::invariants::session::Seen;
use crate::invariants::stays_up;
use crate::rng;
use crate::trace::note;
use crate::world::world;

/// Clones share one session.
#[derive(Clone)]
pub struct Client {
    pub node: Node,
    pub seen: Arc<Seen>,
    pub machine: usize,
    expected: &'static [ErrorKind],
}

/// A random timeout: either long enough for a failover, or short enough to expire in flight.
pub fn timeout() -> Duration {
    rng::millis(rng::pick(&[0..=300, 2000..=5000, 2000..=5000])) + world().plan.latency * 8
}

/// A random consistency level.
pub fn consistency() -> Consistency {
    use Consistency::*;
    rng::pick(&[None, Session, Acknowledged, Linearizable])
}

/// A random transaction mode.
pub fn mode() -> TransactionMode {
    rng::pick(&[TransactionMode::Optimistic, TransactionMode::Deferred, TransactionMode::Immediate])
}

/// Random options for a read-write transaction.
pub fn transaction() -> TransactionOptions {
    let mode = if rng::one_in(2) { mode() } else { TransactionMode::Optimistic };
    TransactionOptions { mode: Some(mode), timeout: Some(timeout()), ..Default::default() }
}

/// The first column.
pub fn numbers(rows: &Rows) -> Vec<i64> {
    rows.values().iter().map(|row| row[0].as_i64().expect("a number")).collect()
}

/// Sleeps for a short random time.
pub async fn random_pause() {
    tokio::time::sleep(rng::millis(0..=rng::pick(&[0, 20, 200]))).await;
}

impl Client {
    pub fn new(machine: usize, database: impl Into<Database>) -> Client {
        let node = database.into().node();
        Client { node, seen: Arc::default(), machine, expected: &[] }
    }

    /// A clone of this client that also accepts the `expected` errors.
    pub fn expecting(&self, expected: &'static [ErrorKind]) -> Client {
        Client { expected, ..self.clone() }
    }

    pub fn expects(&self, kind: ErrorKind) -> bool {
        self.expected.contains(&kind)
    }

    /// Awaits `call` and traces it as `what`.
    pub async fn call<T>(
        &self,
        what: impl Display,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        note!("> {what}");
        let result = call.await;
        match &result {
            Ok(_) => note!("< {what}"),
            Err(error) => {
                note!("< {what}: {}", error.code());
                stays_up::check_error(self.machine, error, self.expected);
            }
        }
        world().count(if result.is_ok() { "calls" } else { "failed-calls" });
        result
    }

    pub async fn write(&self, statement: impl Into<Statement>) -> Result<ExecuteResult> {
        self.write_with_key(statement.into(), None).await
    }

    pub async fn write_with_key(
        &self,
        statement: Statement,
        key: Option<String>,
    ) -> Result<ExecuteResult> {
        let options = WriteOptions { timeout: Some(timeout()), key };
        let node = self.node.clone();
        let what = statement.sql.clone();
        self.call(what, either(async move { node.execute_with(statement, options).await })).await
    }

    pub async fn write_all(
        &self,
        what: &str,
        statements: Vec<Statement>,
    ) -> Result<Vec<ExecuteResult>> {
        let options = WriteOptions { timeout: Some(timeout()), key: None };
        let node = self.node.clone();
        self.call(what, either(async move { node.execute_batch_with(statements, options).await }))
            .await
    }

    /// Reads what the cluster has confirmed.
    pub async fn read(&self, sql: &str, level: Consistency) -> Option<Rows> {
        self.read_with(sql, level, true).await
    }

    /// Reads the local copy, on a device with its pending writes.
    pub async fn read_with_pending(&self, sql: &str) -> Option<Rows> {
        self.read_with(sql, Consistency::None, false).await
    }

    pub async fn numbers_with_pending(&self, sql: &str) -> Option<Vec<i64>> {
        self.read_with_pending(sql).await.as_ref().map(numbers)
    }

    async fn read_with(&self, sql: &str, level: Consistency, confirmed: bool) -> Option<Rows> {
        let options = ReadOptions {
            consistency: Some(level),
            timeout: Some(timeout()),
            confirmed,
            ..Default::default()
        };
        let read = self.node.query_with(sql.into(), options);
        let rows = self.call(format!("{sql} ({})", level.as_str()), read).await.ok()?;
        if let [row] = rows.values() {
            note!("  is {row:?}");
        }
        Some(rows)
    }

    pub async fn numbers(&self, sql: &str, level: Consistency) -> Option<Vec<i64>> {
        self.read(sql, level).await.as_ref().map(numbers)
    }
}
