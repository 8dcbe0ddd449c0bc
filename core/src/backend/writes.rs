//! Writes that the leader runs, and what a transaction's commit needs from the node.

use std::time::Instant;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{ConflictCause, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_cluster::{Caller, RequestId, Write, log_index};
use quorumlite_sqlite::{Step, first_keyword};
use quorumlite_system::{Action, CommandResult, Key};

use super::{Backend, Request};
use crate::handle::write_queue::{GroupSender, PendingAdmission};
use crate::ipc::client::RemoteNode;
use crate::ipc::protocol::CheckKey;
use crate::ipc::protocol::subscription_call::Call;
use crate::options::WriteOptions;

impl Backend {
    /// Applies `statements` atomically and exactly once, even across a takeover.
    pub(crate) fn write(
        &self,
        statements: Vec<Statement>,
        options: WriteOptions,
    ) -> Boxed<'_, CommandResult> {
        boxed(async move {
            self.check_open()?;
            let key = options.key.map(|key| Key::of_write(&key, &statements)).transpose()?;
            if statements.is_empty()
                || self.is_dial_out() && boxed(self.are_no_ops(&statements)).await
            {
                return Ok(vec![
                    ExecuteResult {
                        index: self.position(),
                        ..ExecuteResult::default()
                    };
                    statements.len()
                ]);
            }
            self.write_steps(statements, Vec::new(), key, self.deadline(options.timeout)).await
        })
    }

    /// Whether `statements` only create objects that exist. Applications run those at every start,
    /// and a dial-out replica may be offline or lack the right to change the schema.
    async fn are_no_ops(&self, statements: &[Statement]) -> bool {
        let creates =
            |statement: &Statement| first_keyword(&statement.sql).eq_ignore_ascii_case("CREATE");
        if !statements.iter().all(creates)
            || self.catch_up_at(Some(Consistency::Session)).await.is_err()
        {
            return false;
        }
        let all = statements.to_vec();
        let found = self.inspect(move |connection, limits| {
            Ok(all.iter().all(|object| connection.find_existing(object, limits).is_some()))
        });
        found.await.unwrap_or(false)
    }

    /// As [`Backend::write`]. An optimistic transaction has a step for each statement.
    pub(crate) async fn write_steps(
        &self,
        statements: Vec<Statement>,
        steps: Vec<Step>,
        key: Option<Key>,
        deadline: Instant,
    ) -> CommandResult {
        let write = Write { steps, key, ..self.new_write(statements) };
        self.send_group(vec![write], deadline).await?.swap_remove(0)
    }

    /// Applies independent writes that fit in one commit, and returns a result for each.
    pub(crate) async fn send_group(
        &self,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Result<Vec<CommandResult>> {
        if self.sql.offline_writes {
            self.check_open()?;
            return Ok(GroupSender::send_group(self, &self.sql.database, writes, deadline).await);
        }
        self.send_directly(writes, deadline).await
    }

    /// As [`Backend::send_group`], but never through the outbox.
    pub(super) async fn send_directly(
        &self,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Result<Vec<CommandResult>> {
        let _in_flight = self.writes().token();
        let database = &self.sql.database;
        self.check_open()?;
        self.send(Request::Write { database, writes, deadline }).await?.into_written()
    }

    /// # Errors
    /// `Config` (`CONFIG_INVALID`) for an invalid idempotency key.
    pub(crate) fn single_write(&self, statement: Statement, key: Option<&str>) -> Result<Write> {
        let key =
            key.map(|key| Key::of_write(key, std::slice::from_ref(&statement))).transpose()?;
        Ok(Write { key, ..self.new_write(vec![statement]) })
    }

    fn new_write(&self, mut statements: Vec<Statement>) -> Write {
        for statement in &mut statements {
            statement.settings = statement.settings.or(self.sql.settings);
        }
        let origin = self.sql.origin;
        let caller = Caller { id: None, fence: self.sql.fence };
        Write { statements: statements.into(), steps: Vec::new(), key: None, origin, caller }
    }

    /// Gives a write its position in the queue.
    pub(crate) fn enqueue(
        &self,
        statement: Statement,
        key: Option<&str>,
    ) -> Result<PendingAdmission> {
        self.check_open()?;
        let write = self.single_write(statement, key)?;
        if self.sql.offline_writes {
            return self.queue().enter(&self.sql.database, write, self, self.runtime());
        }
        self.opened.enqueue(self, write)
    }

    /// Changes a feed, or releases an abandoned lock.
    pub(crate) async fn command(&self, action: Action, deadline: Instant) -> Result<()> {
        let _in_flight = self.writes().token();
        self.check_open()?;
        let caller = Caller { id: None, fence: self.sql.fence };
        self.send(Request::Command { action, caller, deadline }).await?.into_outcome().map(drop)
    }

    /// The ID for a commit of pages, if this process may outlive the node's.
    pub(crate) fn begin_request(&self) -> Option<RequestId> {
        self.client().map(RemoteNode::begin_request)
    }

    /// The log index of the commit `request`, or `None` if it will never take effect.
    pub(crate) async fn resolve(
        &self,
        request: &RequestId,
        deadline: Instant,
    ) -> Result<Option<u64>> {
        let resolve = Request::Resolve { id: request.to_external(), deadline };
        let outcome = self.send(resolve).await?.into_outcome();
        let index = log_index(&outcome);
        match outcome {
            Err(error) if error.has_cause(ConflictCause::NotApplied) => Ok(None),
            outcome => outcome.map(|_| Some(index)),
        }
    }

    /// Fails if the local replica knows that `key` is used.
    pub(crate) async fn check_key(&self, key: Key) -> Result<()> {
        let check = CheckKey { database: self.sql.database.to_string(), key: key.to_bytes() };
        self.send(Call::CheckKey(check).into()).await.map(drop)
    }
}
