//! [`Transaction`]: the public handle, which forwards to a local or a remote transaction.

use std::fmt;
use std::sync::Arc;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Params, Rows, Statement};

use super::local::LocalTransaction;
use super::options::TransactionOptions;
use super::progress::OVER;
use super::record::TransactionResult;
use super::remote::RemoteTransaction;
use super::wire::Parts;
use crate::backend::{Backend, Route};
use crate::protocol::unexpected;
use crate::row_stream::RowStream;

/// An interactive transaction, from [`Node::begin`](crate::Node::begin) or
/// [`Node::transaction`](crate::Node::transaction). It may have any size.
///
/// It runs on this node, on a snapshot plus its own writes. [`Transaction::commit`] sends its
/// statements through the log, and every node runs them again.
///
/// By default it is **optimistic** and blocks no other writer. If any result that you saw differs
/// at commit, it fails with `Conflict` and nothing is applied. Results are compared by value, so a
/// concurrent write that leaves them unchanged is no conflict. Its snapshot blocks WAL checkpoints,
/// so it is released after [`idle_timeout`](TransactionOptions::idle_timeout) or
/// [`total_timeout`](TransactionOptions::total_timeout). Earlier work can still be committed, but
/// further statements fail.
///
/// In the other [modes](crate::TransactionMode) it holds the cluster's **write lock**, and other
/// writers wait. It is rolled back with `BUSY_WRITE_LOCK_LOST` after its total timeout, or after
/// its idle timeout if a writer is waiting.
///
/// Dropping the last clone, or a statement's future, rolls back.
///
/// If another process owns the node and is killed, the transaction fails with `Conflict`, unless its
/// commit was already applied.
#[derive(Clone)]
pub struct Transaction {
    kind: Kind,
    /// The application may not commit this transaction.
    is_managed: bool,
}

#[derive(Clone)]
enum Kind {
    Local(LocalTransaction),
    Remote(Arc<RemoteTransaction>),
}

impl Transaction {
    /// As [`Node::begin`](crate::Node::begin), with a snapshot that includes the log index `after`.
    pub(crate) fn new(
        node: &Backend,
        options: TransactionOptions,
        after: u64,
    ) -> Result<Transaction> {
        node.check_open()?;
        let kind = match node.route() {
            Route::Local(node) => Kind::Local(LocalTransaction::new(node, options, after)?),
            Route::Remote(node) => {
                Kind::Remote(Arc::new(RemoteTransaction::new(node, options, after)?))
            }
        };
        Ok(Transaction { kind, is_managed: false })
    }

    /// Runs a read that sees this transaction's writes.
    ///
    /// # Errors
    /// As [`Node::query`](crate::Node::query), but the statement must be deterministic unless the
    /// transaction is [`read_only`](TransactionOptions::read_only). A failed statement has no
    /// effect. `Conflict`, `Busy` or `Timeout` if the snapshot was released or the call timed out.
    pub async fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        match &self.kind {
            Kind::Local(local) => local.query(sql, params).await,
            Kind::Remote(remote) => remote.query(Statement::new(sql, params)).await,
        }
    }

    /// Streams a result of any size. Streams and other statements can be interleaved.
    ///
    /// In a transaction that may write, rows after the first 4 MiB are computed on demand. The next
    /// statement or the commit moves an open stream's remaining rows to a temporary file, so the
    /// stream is independent of the transaction from then on.
    ///
    /// In a [`read_only`](crate::TransactionOptions::read_only) one, rows are computed on demand.
    /// A stream ends at its last row, or when closed or dropped. Once the transaction ends, it
    /// fails with `CONFIG_TRANSACTION_OVER`. The transaction is not idle while the stream is read;
    /// a stream left unread for [`idle_timeout`](crate::TransactionOptions::idle_timeout) fails
    /// with `BUSY_STREAM_IDLE`. [`total_timeout`](crate::TransactionOptions::total_timeout) ends
    /// both.
    ///
    /// # Errors
    /// As [`Transaction::query`] and [`Node::query_stream`](crate::Node::query_stream).
    pub async fn query_stream(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<RowStream> {
        match &self.kind {
            Kind::Local(local) => local.query_stream(sql, params).await,
            Kind::Remote(remote) => remote.query_stream(Statement::new(sql, params)).await,
        }
    }

    /// Runs a write in this transaction.
    ///
    /// # Errors
    /// As [`Node::execute`](crate::Node::execute) and [`Transaction::query`]. A failed statement
    /// has no effect, and the transaction stays open.
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        match &self.kind {
            Kind::Local(local) => local.execute(sql, params).await,
            Kind::Remote(remote) => {
                let parts = Parts::of_batch([Statement::new(sql, params)]);
                remote.execute(parts).await?.pop().ok_or_else(unexpected)
            }
        }
    }

    /// Runs several writing statements atomically.
    ///
    /// # Errors
    /// As [`Transaction::execute`]; the message names the statement that failed, counted from 1.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<TransactionResult>> {
        let statements: Vec<Statement> = statements.into_iter().map(Into::into).collect();
        match &self.kind {
            Kind::Local(local) => local.execute_batch(statements).await,
            Kind::Remote(remote) => remote.execute(Parts::of_batch(statements)).await,
        }
    }

    /// Runs `sql` once for each of `rows`, atomically, and several times faster than
    /// [`Transaction::execute_batch`]. Takes the write lock. The result has the total number of
    /// changes, the last inserted rowid, and no rows.
    ///
    /// # Errors
    /// As [`Transaction::execute_batch`].
    pub async fn execute_many(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
    ) -> Result<TransactionResult> {
        match &self.kind {
            Kind::Local(local) => local.execute_many(sql, rows).await,
            Kind::Remote(remote) => {
                let results = remote.execute(Parts::of_many(sql.into(), rows)).await?;
                Ok(TransactionResult::total(&results))
            }
        }
    }

    /// Creates a savepoint for [`Transaction::rollback_to_savepoint`]. Savepoints nest.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn savepoint(&self) -> Result<()> {
        match &self.kind {
            Kind::Local(local) => local.savepoint().await,
            Kind::Remote(remote) => remote.begin_savepoint().await.map(drop),
        }
    }

    /// Rolls back to the latest savepoint and releases it.
    ///
    /// # Errors
    /// `Config` (`CONFIG_SAVEPOINT`) if there is no savepoint. Otherwise as [`Transaction::query`],
    /// after which the transaction cannot commit.
    pub async fn rollback_to_savepoint(&self) -> Result<()> {
        match &self.kind {
            Kind::Local(local) => local.rollback_to_savepoint().await,
            Kind::Remote(remote) => remote.end_savepoint(None, false).await,
        }
    }

    /// Releases the latest savepoint, keeping the writes made since.
    ///
    /// # Errors
    /// As [`Transaction::rollback_to_savepoint`].
    pub async fn release_savepoint(&self) -> Result<()> {
        match &self.kind {
            Kind::Local(local) => local.release_savepoint().await,
            Kind::Remote(remote) => remote.end_savepoint(None, true).await,
        }
    }

    /// Creates a savepoint and returns its number for [`Transaction::end_savepoint`]. Bindings use
    /// this for nested blocks, which a caller might wrongly overlap.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn begin_savepoint(&self) -> Result<u64> {
        match &self.kind {
            Kind::Local(local) => local.begin_savepoint().await,
            Kind::Remote(remote) => remote.begin_savepoint().await,
        }
    }

    /// Ends the numbered savepoint, keeping or rolling back its writes.
    ///
    /// # Errors
    /// `Config` (`CONFIG_SAVEPOINT`) if a later savepoint is open; else as [`Transaction::query`].
    /// After any error the transaction cannot commit, since it may contain a failed block's writes.
    pub async fn end_savepoint(&self, number: u64, keep: bool) -> Result<()> {
        match &self.kind {
            Kind::Local(local) => local.end_savepoint(number, keep).await,
            Kind::Remote(remote) => remote.end_savepoint(Some(number), keep).await,
        }
    }

    /// Commits and returns the log index. The commit is then durable on a majority of the voters
    /// and applied on the leader. A transaction without writes sends nothing and returns its
    /// snapshot's index.
    ///
    /// # Errors
    /// `Conflict` (`CONFLICT`): nothing was applied, run the transaction again. `Constraint`: a
    /// deferred foreign key is violated. Otherwise as [`Node::execute`](crate::Node::execute): a
    /// `Timeout` with the code `TIMEOUT_MAYBE_APPLIED` may still be applied.
    pub fn commit(&self) -> impl Future<Output = Result<u64>> + Send {
        if self.is_managed {
            let message = "a migration must not commit its transaction: it is committed when the function \
                 returns";
            return boxed(std::future::ready(Err(Error::config("CONFIG_MIGRATION", message))));
        }
        self.commit_managed()
    }

    /// Forbids `commit` on this handle and its later clones, so a migration function cannot commit
    /// partial work or a dry run.
    pub(crate) fn managed(self) -> Transaction {
        Transaction { is_managed: true, ..self }
    }

    /// Commits even a [managed](Transaction::managed) transaction.
    pub(crate) fn commit_managed(&self) -> Boxed<'_, Result<u64>> {
        match &self.kind {
            Kind::Local(local) => local.commit(None),
            Kind::Remote(remote) => remote.commit(),
        }
    }

    /// Discards the transaction's writes and ends it. Idempotent.
    pub fn rollback(&self) -> impl Future<Output = ()> + Send {
        boxed(async move { _ = self.try_rollback().await })
    }

    /// As [`Transaction::rollback`]. Fails with `Conflict` if the transaction has seen changes that
    /// did not commit.
    pub(crate) async fn try_rollback(&self) -> Result<()> {
        match &self.kind {
            Kind::Local(local) => local.try_rollback().await,
            Kind::Remote(remote) => remote.try_rollback().await,
        }
    }

    /// The index that [`Transaction::commit`] returned, or `None` before then. Useful on a clone
    /// kept from [`Node::transaction`](crate::Node::transaction).
    pub fn index(&self) -> Option<u64> {
        match &self.kind {
            Kind::Local(local) => local.index(),
            Kind::Remote(remote) => remote.index(),
        }
    }

    /// Fails with the reason if the transaction has ended.
    pub(crate) fn check(&self) -> Result<()> {
        match &self.kind {
            Kind::Local(local) => local.check(),
            Kind::Remote(remote) => remote.check(),
        }
    }

    /// Whether it was committed or rolled back by its user.
    pub(super) fn is_over(&self) -> bool {
        self.check().is_err_and(|reason| reason.code() == OVER)
    }

    /// The log index of its conflict, if any.
    pub(super) fn conflict(&self) -> Option<u64> {
        match &self.kind {
            Kind::Local(local) => local.conflict(),
            Kind::Remote(remote) => remote.conflict(),
        }
    }

    pub(crate) fn into_local(self) -> Option<LocalTransaction> {
        match self.kind {
            Kind::Local(local) => Some(local),
            Kind::Remote(_) => None,
        }
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").field("over", &self.check().is_err()).finish()
    }
}
