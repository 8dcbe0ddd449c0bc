//! [`Interface`]: one of the ways to run SQL. Its connection is used again after any error.

use std::sync::{Arc, Mutex};

use quorumlite::driver::{SQLITE_IOERR_COMMIT_UNKNOWN, VFS_NAME};
use quorumlite::tool::files::Options;
use quorumlite::{
    Consistency, Error, ErrorKind, Session, SessionOptions, TransactionMode, TransactionOptions,
};
use rusqlite::{Connection, ErrorCode, OpenFlags};
use tokio::task::spawn_blocking;

use super::client::{self, Client};
use super::{pages, process};
use crate::invariants::exactly_once::Outcome;
use crate::lock::Locked;
use crate::rng;
use crate::trace::note;

pub struct Interface {
    client: Client,
    kind: Kind,
    /// The consistency level of its reads.
    pub level: Consistency,
}

enum Kind {
    SingleWrites,
    Transactions(TransactionMode),
    Session(Session),
    Driver(Arc<Mutex<Connection>>),
}

/// What a call has said instead of its rows.
#[derive(Debug)]
pub enum Failure {
    Native(Error),
    Driver(rusqlite::Error),
    RolledBack,
}

/// The first column of a statement's rows.
pub type Answer = Result<Vec<i64>, Failure>;

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Native(error)
    }
}

pub fn outcome(answer: &Answer) -> Outcome {
    match answer {
        Ok(_) => Outcome::Applied,
        Err(Failure::Native(error)) => Outcome::of::<()>(&Err(error.clone())),
        Err(Failure::Driver(rusqlite::Error::SqliteFailure(error, _)))
            if error.extended_code.get() == SQLITE_IOERR_COMMIT_UNKNOWN =>
        {
            Outcome::Unknown
        }
        Err(_) => Outcome::NotApplied,
    }
}

impl Interface {
    /// Chooses one for the database of `client`. It must be [closed](Interface::close).
    pub async fn open(client: &Client) -> Option<Interface> {
        let fresh =
            [Consistency::Acknowledged, Consistency::Acknowledged, Consistency::Linearizable];
        let mut level = if rng::one_in(4) { rng::pick(&fresh) } else { Consistency::Session };
        let kind = match rng::below(10) {
            0 => Kind::SingleWrites,
            1 => Kind::Transactions(client::mode()),
            2 | 3 => Kind::Transactions(TransactionMode::Immediate),
            4 | 5 => {
                let options = SessionOptions {
                    consistency: Some(level),
                    timeout: Some(client::timeout()),
                    ..Default::default()
                };
                Kind::Session(client.node.session(options).ok()?)
            }
            _ => {
                level = rng::pick(&fresh);
                Kind::Driver(Arc::new(connect(client, level).await?.into()))
            }
        };
        Some(Interface { client: client.clone(), kind, level })
    }

    /// Closing a driver's connection blocks until the node's runtime has answered.
    pub async fn close(self) {
        if let Kind::Driver(connection) = self.kind {
            spawn_blocking(move || drop(connection)).await.expect("it does not panic");
        }
    }

    pub async fn read(&self, query: &str) -> Option<Vec<i64>> {
        match self.kind {
            Kind::SingleWrites | Kind::Transactions(_) => {
                self.client.numbers(query, self.level).await
            }
            _ if rng::one_in(2) => self.execute(query).await.ok(),
            _ => self.transact(&["BEGIN"], query).await.ok(),
        }
    }

    /// Runs `sql` in a transaction of its own, which is sometimes rolled back. That may begin with
    /// `query`, so that the VFS takes the write lock early for readers too.
    pub async fn write(&self, query: &str, sql: &str) -> Answer {
        match self.kind {
            Kind::SingleWrites => self.execute(sql).await,
            Kind::Transactions(mode) => self.transact_natively(mode, sql).await,
            Kind::Session(_) | Kind::Driver(_) => match rng::below(4) {
                0 => self.execute(sql).await,
                1 => self.transact(&["BEGIN", query], sql).await,
                _ => self.transact(&["BEGIN IMMEDIATE"], sql).await,
            },
        }
    }

    async fn transact_natively(&self, mode: TransactionMode, sql: &str) -> Answer {
        let consistency = Some(self.level);
        let options = TransactionOptions { mode: Some(mode), consistency, ..client::transaction() };
        let work = async {
            let transaction = self.client.node.begin(options)?;
            let numbers = client::numbers(transaction.execute(sql, ()).await?.rows());
            if !decide_to_commit().await {
                return Ok(Err(Failure::RolledBack));
            }
            transaction.commit().await.map(|_| Ok(numbers))
        };
        self.client.call(self.describe(&format!("{mode:?} transaction"), sql), work).await?
    }

    async fn transact(&self, beginning: &[&str], sql: &str) -> Answer {
        let work = async {
            for statement in beginning {
                self.execute(statement).await?;
            }
            let numbers = self.execute(sql).await?;
            if !decide_to_commit().await {
                return Err(Failure::RolledBack);
            }
            self.execute("COMMIT").await.map(|_| numbers)
        };
        let answer = work.await;
        let is_open = match &self.kind {
            Kind::Session(session) => session.in_transaction(),
            Kind::Driver(connection) => !connection.locked().is_autocommit(),
            _ => false,
        };
        if is_open {
            _ = self.execute("ROLLBACK").await;
        }
        answer
    }

    async fn execute(&self, sql: &str) -> Answer {
        match &self.kind {
            Kind::Session(session) => {
                let what = self.describe("session", sql);
                let result = self.client.call(what, session.execute(sql, ())).await?;
                Ok(client::numbers(result.rows()))
            }
            Kind::Driver(connection) => {
                let what = self.describe("driver", sql);
                note!("> {what}");
                let result = run(connection.clone(), sql.to_owned()).await;
                note!("< {what}: {result:?}");
                result.inspect_err(|error| self.check_error(error)).map_err(Failure::Driver)
            }
            _ => Ok(client::numbers(&self.client.write(sql).await?.rows)),
        }
    }

    fn describe(&self, kind: &str, sql: &str) -> String {
        format!("{kind} on {}: {sql:.60}", self.client.node.name())
    }

    fn check_error(&self, error: &rusqlite::Error) {
        match error.sqlite_error_code() {
            Some(ErrorCode::ConstraintViolation) if self.client.expects(ErrorKind::Constraint) => {}
            Some(ErrorCode::DiskFull) if self.client.expects(ErrorKind::Sql) => {}
            _ => pages::check_error(error),
        }
    }
}

/// The pause lets other writers queue for the lock, so that they get it with the pending commit.
async fn decide_to_commit() -> bool {
    client::random_pause().await;
    !rng::one_in(8)
}

/// Opens a driver's connection, which sometimes changes the database's journal mode.
async fn connect(client: &Client, consistency: Consistency) -> Option<Connection> {
    let mount = process::core(client).ok()?.reads.pool.mount().clone();
    let path = mount.path(client.node.name());
    let open = move || {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = pages::allow(Connection::open_with_flags_and_vfs(path, flags, VFS_NAME))?;
        // The files of a closed node are plain ones.
        if !mount.is_open() {
            return None;
        }
        let timeout = client::timeout();
        let options = Options { timeout, consistency, ..Options::default() };
        pages::allow(connection.busy_timeout(timeout))?;
        pages::allow(connection.pragma_update(None, "quorumlite_options", options.to_string()))?;
        if rng::one_in(3) {
            let pragma = format!("PRAGMA journal_mode = {}", rng::pick(&["WAL", "DELETE"]));
            let mode =
                pages::allow(connection.query_row(&pragma, [], |row| row.get::<_, String>(0)));
            note!("driver: {pragma}: {mode:?}");
        }
        Some(connection)
    };
    spawn_blocking(open).await.expect("it does not panic")
}

/// Reads all rows, because the last step of a statement commits.
async fn run(connection: Arc<Mutex<Connection>>, sql: String) -> rusqlite::Result<Vec<i64>> {
    let work = move || -> rusqlite::Result<Vec<i64>> {
        connection.locked().prepare(&sql)?.query_map([], |row| row.get(0))?.collect()
    };
    spawn_blocking(work).await.expect("it does not panic")
}
