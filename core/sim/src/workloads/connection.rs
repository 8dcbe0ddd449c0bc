//! [`Connection`]: an open transaction, begun through the native API or with SQL in a session.

use quorumlite::{
    Consistency, ErrorCode, Params, Result, Rows, Session, SessionOptions, SqlHandle, Statement,
    Transaction, TransactionMode, TransactionOptions,
};

use super::caller::either;
use super::client::{self, Client};
use crate::rng;
use crate::trace::require;
use crate::world::world;

#[derive(Clone)]
pub enum Connection {
    Native(Transaction),
    /// The session may have both an empty temporary table `scratch` and the function `identity(x)`.
    Sql(Session),
}

impl Connection {
    /// Begins a read-only transaction.
    pub fn snapshot(client: &Client, level: Consistency) -> Result<Connection> {
        let consistency = Some(level);
        let options = TransactionOptions { read_only: true, consistency, ..Default::default() };
        client.node.begin(options).map(Connection::Native)
    }

    /// Begins a transaction in `mode`, with random options.
    pub async fn begin(client: &Client, mode: TransactionMode) -> Result<Connection> {
        if rng::one_in(4) {
            let options = TransactionOptions { mode: Some(mode), ..client::transaction() };
            return client.node.begin(options).map(Connection::Native);
        }
        let (begin, transaction_mode) = match mode {
            _ if rng::one_in(3) => ("BEGIN", mode),
            TransactionMode::Optimistic => ("BEGIN CONCURRENT", client::mode()),
            TransactionMode::Deferred => ("BEGIN DEFERRED", client::mode()),
            TransactionMode::Immediate => {
                (rng::pick(&["BEGIN IMMEDIATE", "BEGIN EXCLUSIVE"]), client::mode())
            }
        };
        let session = client.node.session(SessionOptions {
            transaction_mode,
            consistency: rng::one_in(2).then_some(Consistency::Acknowledged),
            timeout: rng::one_in(2).then(client::timeout),
            idle_timeout: rng::millis(rng::pick(&[200..=500, 5000..=60_000])),
            ..Default::default()
        })?;
        let busy_timeout = rng::pick(&[0, 50, 5000, 5000, 5000]);
        session.execute(format!("PRAGMA busy_timeout = {busy_timeout}"), ()).await?;
        if rng::one_in(8) {
            session.execute("CREATE TEMP TABLE scratch(a)", ()).await?;
            session
                .create_function("identity", Some(1), true, |arguments| Ok(arguments[0].clone()))
                .await?;
        }
        session.execute(begin, ()).await?;
        Ok(Connection::Sql(session))
    }

    pub async fn read(&self, sql: &str) -> Result<Rows> {
        let handle = self.handle();
        let statement = sql.into();
        either(async move { handle.query(statement, Default::default()).await }).await
    }

    /// Runs `sql` for each of `rows`. Repeats the call once after `SQLITE_BUSY`, which must have
    /// applied nothing and left the transaction open.
    pub async fn write(&self, sql: &str, rows: Vec<Params>) -> Result<()> {
        match self.write_once(sql, rows.clone()).await {
            Err(error) if error.code() == ErrorCode::SQLITE_BUSY => {
                let has_ended = matches!(self, Connection::Sql(sql) if !sql.in_transaction());
                require!(!has_ended, "SQLITE_BUSY has ended the transaction of a session");
                world().count("busy-retries");
                self.write_once(sql, rows).await
            }
            result => result,
        }
    }

    async fn write_once(&self, sql: &str, mut rows: Vec<Params>) -> Result<()> {
        let handle = self.handle();
        let sql = sql.to_owned();
        let write = async move {
            match rows.len() {
                1 => handle.execute(Statement::new(sql, rows.remove(0)), Default::default()).await,
                _ => handle.execute_many(sql, rows, Default::default()).await,
            }
        };
        either(write).await.map(drop)
    }

    fn handle(&self) -> SqlHandle {
        match self.clone() {
            Connection::Native(transaction) => SqlHandle::Transaction(transaction),
            Connection::Sql(session) => SqlHandle::Session(session),
        }
    }

    pub async fn savepoint(&self) -> Result<()> {
        match self {
            Connection::Native(transaction) => transaction.savepoint().await,
            Connection::Sql(session) => session.execute("SAVEPOINT s", ()).await.map(drop),
        }
    }

    /// Releases the latest savepoint. If `undo` is set, rolls back to it first.
    pub async fn end_savepoint(&self, undo: bool) -> Result<()> {
        match self {
            Connection::Native(transaction) if undo => transaction.rollback_to_savepoint().await,
            Connection::Native(transaction) => transaction.release_savepoint().await,
            Connection::Sql(session) => {
                if undo {
                    session.execute("ROLLBACK TO s", ()).await?;
                }
                session.execute("RELEASE s", ()).await.map(drop)
            }
        }
    }

    pub async fn commit(&self) -> Result<()> {
        match self.clone() {
            Connection::Native(tx) => either(async move { tx.commit().await.map(drop) }).await,
            Connection::Sql(session) => {
                either(async move { session.execute("COMMIT", ()).await.map(drop) }).await
            }
        }
    }

    /// Rolls back with ROLLBACK, by closing the session, or by dropping the handle.
    pub async fn rollback(self) -> Result<()> {
        match (&self, rng::below(4)) {
            (Connection::Sql(session), 0 | 1) => _ = session.execute("ROLLBACK", ()).await?,
            (Connection::Sql(session), 2) => session.close().await,
            _ => {}
        }
        Ok(())
    }
}
