//! What a call waits for before it gets a thread: a turn at the write lock, and descriptors.

use std::time::Duration;

use futures_util::FutureExt;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_sqlite::{Origin, Patience, Permit, Turn, database_locked};

use super::options::TransactionMode;
use super::state::State;
use crate::options::ReadOptions;

/// How long a call that has got no turn looks for another cause than the lock's holder.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(1);

/// What a call will probably do. After a wrong guess, it only waits for the lock on a thread.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    /// It ends a transaction, or runs a session's statement that needs no lock.
    Other,
    /// It runs a statement within a transaction, which it begins if necessary.
    Read,
    /// It changes rows, or is a session's BEGIN IMMEDIATE.
    Write,
}

impl State {
    /// Waits until the call may have a thread. It keeps the result while it has that.
    pub(super) async fn admit(&mut self, intent: Intent) -> Result<Option<Permit>> {
        let node = self.node.clone();
        let sql = node.sql();
        let patience = Patience::while_moving(node.timeout(self.options.timeout));
        let turn = if self.takes_lock(intent) { Some(self.wait_for_turn().await?) } else { None };
        let has_descriptors = self.descriptors.is_some();
        // Other writers wait for the holder of a turn, so it must not wait for slow readers. HTTP
        // sends nothing within a transaction that writes, so it is no slow reader itself.
        let origin = if turn.is_some() { Origin::Application } else { sql.origin };
        let admission = async {
            let descriptors = if has_descriptors {
                None
            } else {
                Some(sql.pool.admit_transaction(&sql.database, origin, patience).await?)
            };
            Ok((descriptors, sql.pool.admit_call(patience).await?))
        };
        let (descriptors, thread) = match &turn {
            Some(turn) => turn.while_waiting(admission).await?,
            None => admission.await?,
        };
        self.descriptors = self.descriptors.take().or(descriptors);
        self.turn = turn;
        Ok(Some(thread))
    }

    /// Admits a caller that brings its own thread, if that has nothing to wait for.
    pub(super) fn try_admit(&mut self) -> bool {
        if self.open.is_some() {
            return self.options.read_only || self.has_lock();
        }
        self.options.read_only && self.failure.is_none() && self.try_take_descriptors()
    }

    /// Returns whether it has them now.
    pub(super) fn try_take_descriptors(&mut self) -> bool {
        if self.descriptors.is_none() {
            let sql = self.node.sql();
            let patience = Patience::Until(env::now());
            let admission = sql.pool.admit_transaction(&sql.database, sql.origin, patience);
            self.descriptors = admission.now_or_never().and_then(Result::ok);
        }
        self.descriptors.is_some()
    }

    fn takes_lock(&self, intent: Intent) -> bool {
        // A write may be to a temporary table.
        if self.is_always_optimistic() || self.options.read_only || self.status.has_temporary {
            return false;
        }
        let mode = match &self.open {
            Some(open) => open.mode,
            None if self.is_session() => TransactionMode::Deferred,
            None => self.mode(),
        };
        match mode {
            _ if self.failure.is_some() => false,
            TransactionMode::Optimistic => false,
            TransactionMode::Deferred => intent == Intent::Write,
            TransactionMode::Immediate => intent != Intent::Other,
        }
    }

    async fn wait_for_turn(&mut self) -> Result<Turn> {
        let patience = Patience::while_moving(self.lock_timeout());
        let node = self.node.clone();
        let sql = node.sql();
        if let Some(turn) = sql.pool.turns.wait(&sql.database, self.open.is_some(), patience).await
        {
            return Ok(turn);
        }
        // Those who have the turns may be waiting for the other nodes.
        let options = ReadOptions {
            consistency: Some(Consistency::Acknowledged),
            timeout: Some(DIAGNOSIS_TIME.min(node.timeout(self.options.timeout))),
            ..ReadOptions::default()
        };
        node.catch_up(&options, 0).await?;
        Err(database_locked())
    }

    /// How long the lock may stay with one holder before a waiter gives up.
    fn lock_timeout(&mut self) -> Duration {
        let timeout = self.node.timeout(self.options.timeout);
        let chosen = self.opened().and_then(|connection| connection.busy_timeout());
        match chosen.or(self.busy_timeout) {
            Some(chosen) if self.options.long_running => chosen,
            Some(chosen) => chosen.min(timeout),
            None => timeout,
        }
    }

    /// Lets the next transaction wait for the lock, which this one has got.
    pub(super) fn finish_turn(&mut self) {
        if let Some(turn) = self.turn.take() {
            turn.finish();
        }
    }

    /// Ends the turn of a call that has returned. Unless it `failed` to, it has got the lock.
    pub(super) fn end_turn(&mut self, failed: Option<&Error>) {
        match failed.map(Error::kind) {
            Some(
                ErrorKind::Busy | ErrorKind::Timeout | ErrorKind::Unavailable | ErrorKind::Sql,
            ) => self.turn = None,
            _ => self.finish_turn(),
        }
    }
}
