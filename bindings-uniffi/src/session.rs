//! [`NativeSession`]: a SQLite-style connection, and scripts.

use std::sync::Arc;

use quorumlite::{Session, StatementInfo};
use quorumlite_ffi::SqlHandle;

use crate::cancellation::Cancellation;
use crate::generated::{ScriptSummary, SessionOptions, WriteOptions};
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};
use crate::targets::Registration;

/// The native handle of a session. Dropping it rolls back any open transaction.
#[derive(uniffi::Object)]
pub struct NativeSession {
    session: Session,
    registration: Registration,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<NativeNode>,
}

impl NativeSession {
    pub(crate) fn new(session: Session, node: Arc<NativeNode>) -> Arc<Self> {
        Arc::new(NativeSession { session, registration: Registration::default(), _node: node })
    }
}

#[uniffi::export]
impl NativeSession {
    /// The key for SQL calls.
    pub fn sql_key(&self) -> u64 {
        self.registration.key(SqlHandle::Session(self.session.clone()).into())
    }

    /// Returns a statement's parameters and columns without running it.
    pub async fn describe(
        &self,
        sql: String,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<StatementInfo>> {
        let session = self.session.clone();
        let work = async move { session.describe(sql).await };
        cancellation.run(cancellable(work)).await
    }

    /// Whether a transaction is open.
    pub fn in_transaction(&self) -> bool {
        self.session.in_transaction()
    }

    /// The rowid of the last row that this session inserted; 0 before that.
    pub fn last_insert_rowid(&self) -> i64 {
        self.session.last_insert_rowid()
    }

    /// The rows that the last INSERT, UPDATE or DELETE of this session changed.
    pub fn changes(&self) -> u64 {
        self.session.changes()
    }

    /// The total number of rows that this session changed.
    pub fn total_changes(&self) -> u64 {
        self.session.total_changes()
    }

    /// A log index that covers every write and read through this node.
    pub fn index(&self) -> u64 {
        self.session.index()
    }

    /// Rolls back any open transaction. Idempotent. (UniFFI reserves the name `close`.)
    pub async fn end(&self) -> Result<()> {
        let session = self.session.clone();
        detachable(async move {
            session.close().await;
            Ok(())
        })
        .await
    }
}

#[uniffi::export]
impl NativeNode {
    /// Opens a SQLite-style connection, in which BEGIN and COMMIT are statements.
    pub fn session(self: Arc<Self>, options: SessionOptions) -> Result<Arc<NativeSession>> {
        let session = self.node.session(options.try_into()?)?;
        Ok(NativeSession::new(session, self))
    }

    /// Runs an SQL script.
    pub async fn execute_script(
        &self,
        script: String,
        options: WriteOptions,
    ) -> Result<ScriptSummary> {
        let node = self.node.clone();
        let options = options.try_into()?;
        detachable(async move { node.execute_script(script, options).await }).await.map(Into::into)
    }

    /// Runs an SQL script from a file.
    pub async fn execute_script_file(
        &self,
        path: String,
        options: WriteOptions,
    ) -> Result<ScriptSummary> {
        let node = self.node.clone();
        let options = options.try_into()?;
        let work = async move { node.execute_script_file(path, options).await };
        detachable(work).await.map(Into::into)
    }
}
