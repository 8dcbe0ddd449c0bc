//! Reads outside a transaction.

use quorumlite_base::error::Result;
use quorumlite_base::statement::{Params, Rows, Statement};

use super::Node;
use crate::local::ReadOptions;
use crate::row_stream::RowStream;

impl Node {
    /// Reads with the node's default consistency.
    ///
    /// # Errors
    /// `Sql` and `Forbidden` for the statement, `Timeout` and `Unavailable` as the consistency has
    /// it.
    pub async fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        self.query_with(Statement::new(sql, params), ReadOptions::default()).await
    }

    /// Reads with options. The read ends when this is dropped.
    pub fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<Rows>> + Send {
        self.local.query_with(statement, options)
    }

    /// Reads rows piece by piece, for results of any size: only some are in memory at a time. All of
    /// them are of one state of the database, that of the beginning.
    ///
    /// At `weak` the local copy answers, as fresh as the leader's was. The state is held while the
    /// stream lives, and holds up SQLite's write-ahead log: once 128 MiB were written meanwhile, or
    /// another node or a backup needs a copy of the database, the stream ends with `BUSY_READ_INTERRUPTED`. So
    /// read on without long pauses; see [`ReadOptions::idle_timeout`]. It ends when it is dropped, when
    /// it is closed, and with the node.
    ///
    /// # Errors
    /// As [`Node::query`], and `Busy` (`BUSY_STREAMS`) where no place among the streams became free
    /// before the deadline: there are four for each core of the machine, 16 at least.
    pub fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> impl Future<Output = Result<RowStream>> + Send {
        self.local.query_stream(statement, options)
    }

    /// Answers a read on the calling thread, without a runtime, if nothing has to be waited for:
    /// at `none`, at `session` on a node that is not behind, at `weak` on the leader, and at `linearizable` where there
    /// is no other member; and where not too many other reads run.
    /// `None` says that [`Node::query_with`] has to be called instead.
    ///
    /// # Errors
    /// As [`Node::query`].
    pub fn query_now(&self, statement: &Statement, options: &ReadOptions) -> Result<Option<Rows>> {
        self.local.query_here(statement, options, true)
    }

    /// As [`Node::query_now`], for a thread that has other things to do, such as that of an event loop: only a read whose
    /// text ended at once the last time is begun, and it is given up after half a millisecond. `None` also for one that
    /// fails.
    ///
    /// # Errors
    /// Those of [`Node::query`] that are not about the statement.
    pub fn query_at_once(
        &self,
        statement: &Statement,
        options: &ReadOptions,
    ) -> Result<Option<Rows>> {
        self.local.query_here(statement, options, false)
    }
}
