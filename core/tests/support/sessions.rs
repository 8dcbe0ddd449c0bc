//! Helpers for tests that send SQL through sessions.

use std::time::Duration;

use quorumlite::{Database, Error, Node, Session, SessionOptions, params};
use tokio::task::JoinHandle;

use super::{TEST_TIMEOUT, integer};

/// A session that waits up to [`TEST_TIMEOUT`] for the write lock.
pub async fn connect(node: &Database) -> Session {
    connect_with(node, SessionOptions::default()).await
}

pub async fn connect_with(node: &Database, options: SessionOptions) -> Session {
    let session = node.session(options).expect("a session");
    run(&session, &format!("PRAGMA busy_timeout = {}", TEST_TIMEOUT.as_millis())).await;
    session
}

/// Runs statements that are separated by semicolons.
pub async fn run(session: &Session, statements: &str) {
    for sql in statements.split(';').map(str::trim) {
        session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

pub async fn fails(session: &Session, sql: &str) -> Error {
    session.execute(sql, ()).await.expect_err(sql)
}

pub async fn number(session: &Session, sql: &str) -> i64 {
    integer(session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}")).rows())
}

/// The text that a query returns; empty for NULL.
pub async fn text(session: &Session, sql: &str) -> String {
    let result = session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    result.rows().values()[0][0].as_str().unwrap_or_default().to_owned()
}

/// Polls `future` long enough for it to reach the lock's queue, and checks that it has not ended.
pub async fn assert_waits(future: impl Future) {
    let ended = tokio::time::timeout(Duration::from_millis(250), future).await.is_ok();
    assert!(!ended, "the call did not wait for the write lock");
}

/// Starts `statements` in a new session, and checks that they wait.
pub async fn spawn_waiter(node: &Node, statements: &str) -> JoinHandle<()> {
    let session = connect(node).await;
    let statements = statements.to_owned();
    let mut task = tokio::spawn(async move { run(&session, &statements).await });
    assert_waits(&mut task).await;
    task
}

/// Inserts `count` rows of 1 MiB into `t(v)`.
pub async fn insert_mebibytes(session: &Session, count: usize) {
    for _ in 0..count {
        let mut bytes = vec![0_u8; 1 << 20];
        getrandom::fill(&mut bytes).expect("random bytes");
        session.execute("INSERT INTO t(v) VALUES (?)", params![bytes]).await.expect("an insert");
    }
}
