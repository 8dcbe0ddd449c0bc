//! Commits a transaction: as pages if it holds the write lock, and otherwise through the leader.

use bytes::Bytes;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::params;
use quorumlite_cluster::transaction_receipt;
use quorumlite_sqlite::{Limits, deferred_violation};

use super::record::Record;
use super::state::{SET_ROWID, State};

impl State {
    /// Returns the log index of the commit, or of the snapshot if nothing was written. The
    /// transaction ends, unless the error is that of a deferred foreign key.
    pub(crate) fn commit(&mut self, limits: &Limits) -> Result<u64> {
        if self.connection()?.violates_deferred() {
            return Err(deferred_violation());
        }
        let has_extensions = self.status.has_extensions;
        let record = self.open.as_ref().and_then(|open| open.record.as_ref());
        if self.is_always_optimistic()
            && record.is_some_and(|record| record.has_writes && record.needs_connection)
        {
            _ = self.roll_back();
            let message = "the leader runs the transactions of a device with a token or offline_writes, so one that \
                           writes cannot combine the database's tables with temporary or attached \
                           ones in a statement. Nothing was applied: use WITH or parameters";
            return Err(Error::new(ErrorCode::ForbiddenStatement, message));
        } else if record
            .is_some_and(|record| record.has_writes && (record.needs_connection || has_extensions))
        {
            self.lock(limits)?;
        }
        let has_lock = self.has_lock();
        // The next writers share this commit's sync.
        self.finish_turn();
        let record = self.open.as_mut().and_then(|open| open.record.take());
        let committed = match record {
            Some(record) if record.has_writes => self.send(record),
            _ if has_lock => self.commit_pages(),
            _ => self.end_locally().map(|index| index.max(self.node.position())),
        };
        let committed = committed
            .map_err(|error| if error.maybe_applied() { error.after_changes() } else { error });
        _ = self.roll_back();
        let index =
            committed.as_ref().map_or_else(|error| error.index().unwrap_or(0), |index| *index);
        self.node.advance_to(index);
        self.status.committed = committed.as_ref().ok().copied();
        committed
    }

    /// Keeps the changes to temporary tables. Without the lock, the VFS discards all others.
    fn end_locally(&mut self) -> Result<u64> {
        let is_session = self.is_session();
        let connection = self.connection()?;
        if is_session && connection.in_transaction() {
            connection.run("COMMIT", &Limits::none())?;
        } else {
            connection.roll_back()?;
        }
        Ok(connection.native().index())
    }

    fn commit_pages(&mut self) -> Result<u64> {
        // With a request ID, a client learns the outcome even if the next owner cannot find it in
        // its log.
        let request = self.node.begin_request();
        let key = self.key;
        let receipt =
            transaction_receipt(request.as_ref().map(|request| request.to_external()), key);
        // A device is often offline, and libraries such as Room also take the write lock to read.
        let has_only_read = self.open.as_ref().is_some_and(|open| !open.has_run_change);
        let counts_as_read = has_only_read && self.node.is_dial_out();
        let connection = self.connection()?;
        if counts_as_read {
            connection.native().count_as_read();
        }
        connection.native().attach(receipt, key.is_some());
        let committed =
            connection.run("COMMIT", &Limits::none()).map(|_| connection.native().index());
        connection.native().attach(Bytes::new(), false);
        match (committed, request) {
            (Err(error), Some(request))
                if error.effect() == Effect::Unknown && error.kind() != ErrorKind::Timeout =>
            {
                let node = self.node.clone();
                let deadline = self.node.deadline(self.options.timeout);
                self.wait(Effect::Unknown, async move { node.resolve(&request, deadline).await })?.ok_or_else(|| {
                    let message = "the process that owned the node has stopped during the commit, \
                                   and nothing was applied: run the transaction again";
                    Error::new(ErrorCode::Conflict, message)
                })
            }
            (committed, _) => committed,
        }
    }

    fn send(&mut self, record: Record) -> Result<u64> {
        // The WAL cannot start again while waiting writers hold their snapshots.
        if !self.status.has_temporary {
            self.connection()?.roll_back()?;
        }
        let changes_schema = record.changes_schema;
        let (statements, steps, counts) = record.into_request();
        let node = self.node.clone();
        let key = self.key;
        let deadline = self.node.deadline(self.options.timeout);
        let results = self.wait(Effect::Unknown, async move {
            node.write_steps(statements, steps, key, deadline).await
        })?;
        for (counts, result) in counts.iter().zip(&results) {
            if let Some(counts) = counts {
                counts.settle(result.rows_affected, result.last_insert_rowid);
                counts.set_outbox_id(result.outbox_id);
            }
        }
        if self.is_session() {
            // The commit has succeeded, whatever becomes of this connection.
            let _ = self.end_locally();
            let rowid = self.status.last_insert.as_ref().map_or(0, |last| last.peek().1);
            let connection = self.connection()?;
            _ = connection.trusted(|connection| {
                connection.execute(SET_ROWID, &params![rowid], &Limits::none())
            });
            if changes_schema {
                // The leader may have chosen other root pages.
                _ = connection.run("PRAGMA writable_schema = RESET", &Limits::none());
            }
        }
        Ok(results.last().map_or(0, |result| result.index))
    }
}
