//! Sends one message of a client's session, and updates the client's state from its outcome.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Rows};
use quorumlite_sqlite::{StatementInfo, Verb, result_dropped};

use super::state::{Phase, Registration, Turn};
use crate::protocol::reply::Body;
use crate::protocol::session_call::Call;
use crate::protocol::{Batch, Empty, Reply, SessionCall, request};
use crate::remote::Link;
use crate::row_stream::RowStream;
use crate::session::counters::Counters;
use crate::session::local::session_closed;
use crate::session::wire::description_from_proto;
use crate::transaction::exchange::{Outcome, connect, exchange};
use crate::transaction::{TransactionResult, rolled_back};

/// How long a write may continue before the owner learns that its session is closing. The two
/// messages may use different connections, and the write should arrive first.
const CLOSE_DELAY: Duration = Duration::from_millis(100);

/// What a call may do, which decides how it recovers from the loss of the owner.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Intent {
    /// Changes nothing.
    Inspect,
    /// Changes at most the session and its transaction.
    Run,
    /// Writes outside a transaction.
    Write,
    Commit,
    Rollback,
}

impl Intent {
    /// Whether the call needs a request ID.
    pub(super) fn proposes(self) -> bool {
        matches!(self, Intent::Write | Intent::Commit)
    }
}

/// The decoded body of a reply.
pub(super) enum Output {
    Nothing,
    Results(Vec<TransactionResult>),
    /// See `StatementResults.needs_transaction`.
    NeedsTransaction,
    Stream(Box<RowStream>),
    Description(StatementInfo),
}

impl Turn<'_> {
    /// Outside a transaction, the call is repeated for each new owner until it has taken effect.
    pub(super) async fn send(&mut self, call: &Call, intent: Intent) -> Result<Output> {
        let (session, node) = (self.session, &self.session.node);
        let mut lost = None;
        loop {
            let link = match self.state.object.as_ref().map(|object| object.link.clone()) {
                Some(link) => link,
                None if self.state.has_temporary => return Err(temporary_lost()),
                None => {
                    self.state.registration = Registration::default();
                    let link = boxed(connect(node, lost.as_ref(), session.options.timeout));
                    match intent {
                        Intent::Write => link.await?,
                        _ => session.cancel.unless(link).await?,
                    }
                }
            };
            // Later calls and `close` can only be ordered after a write if its session has an ID.
            let creates_first = intent == Intent::Write && self.state.object.is_none();
            let outcome = match creates_first {
                true => {
                    let body = request::Body::Session(self.message(Call::Sync(Empty {})));
                    exchange(node, &link, &body, None, session.options.timeout).await
                }
                false => self.attempt(&link, call.clone(), intent).await,
            };
            match outcome {
                Ok(Outcome::Answered(mut reply)) => {
                    if reply.created != 0 {
                        self.state.object = Some(link.object(reply.created));
                    }
                    if !creates_first {
                        return self.apply_reply(&link, call, intent, reply);
                    }
                    reply.take_body()?;
                }
                Ok(Outcome::Applied { index, results }) => {
                    self.state.object = None;
                    return self.apply_resolved(call, index, results);
                }
                Ok(Outcome::NotApplied(error)) => {
                    self.state.object = None;
                    if self.is_open() {
                        return self.fail(intent, error.clone(), error);
                    }
                    lost = Some(link);
                }
                Err(error) if intent == Intent::Inspect => return Err(error),
                Err(error) => return self.fail(intent, rolled_back(&error), error),
            }
        }
    }

    async fn attempt(&mut self, link: &Link, call: Call, intent: Intent) -> Result<Outcome> {
        let (session, node) = (self.session, &self.session.node);
        let request = intent.proposes().then(|| node.write_state().begin());
        self.register_callbacks(link);
        let message = SessionCall {
            callbacks: self.state.registration.unconfirmed.clone(),
            callbacks_version: self.state.registration.version,
            observed: self.state.received.observed(),
            request_id: request.as_ref().map(|request| request.id.clone()),
            ..self.message(call)
        };
        let (id, body) = (message.session, request::Body::Session(message));
        let outcome = exchange(node, link, &body, request.as_ref(), session.options.timeout);
        if !intent.proposes() {
            return session.cancel.unless(outcome).await;
        }
        // The owner decides whether closing ends a write: only if it waits for the write lock.
        let forward_close = async {
            _ = session.closed.unless(std::future::pending::<Result<()>>()).await;
            env::sleep(CLOSE_DELAY).await;
            send_close(link, id).await;
            std::future::pending::<Result<Outcome>>().await
        };
        tokio::select! {
            biased;
            outcome = outcome => outcome,
            never = forward_close => never,
        }
    }

    fn register_callbacks(&mut self, link: &Link) {
        let (callbacks, version) = self.session.callbacks.lock().clone();
        let registration = &mut self.state.registration;
        if registration.version != version {
            let (set, guard) = link.register_callbacks(&callbacks);
            (registration.version, registration.unconfirmed) = (version, Some(set));
            registration.guards.push(guard);
        }
    }

    fn apply_reply(
        &mut self,
        link: &Link,
        call: &Call,
        intent: Intent,
        mut reply: Reply,
    ) -> Result<Output> {
        let output = reply.take_body().and_then(|body| self.decode(link, body));
        if output.is_ok() {
            self.state.registration.unconfirmed = None;
        }
        let Some(now) = reply.session else {
            return match (intent, output) {
                // The owner refused the call, but the application expects the transaction to end.
                (Intent::Commit | Intent::Rollback, Err(error)) => {
                    self.fail(intent, error.clone(), error)
                }
                (_, output) => output,
            };
        };
        self.state.received.update(&now.settled);
        (self.state.needs_restore, self.state.has_temporary) = (false, now.has_temporary);
        if let Some(settings) = now.settings {
            self.state.settings = settings;
        }
        match now.counters {
            Some(counters) => *self.session.counters.lock() = Counters::from_proto(counters),
            None => self.count(call, &output),
        }
        match &output {
            _ if now.in_transaction => {
                self.state.phase = Phase::Open { outermost_savepoint: now.outermost_savepoint };
            }
            Err(error) if intent == Intent::Commit => self.end(Phase::CommitFailed(error.clone())),
            _ => self.end(Phase::Autocommit),
        }
        output
    }

    fn decode(&mut self, link: &Link, body: Option<Body>) -> Result<Output> {
        Ok(match body {
            None => Output::Nothing,
            Some(Body::Results(results)) if results.needs_transaction => Output::NeedsTransaction,
            Some(Body::Description(info)) => Output::Description(description_from_proto(info)),
            Some(Body::Cursor(cursor)) => {
                let cancel = Cancel::child([&self.session.cancel]);
                Output::Stream(Box::new(RowStream::remote(link, cursor, cancel)?))
            }
            body => Output::Results(self.state.received.decode(body)?),
        })
    }

    /// Completes a commit or a write from its results in the log.
    fn apply_resolved(
        &mut self,
        call: &Call,
        index: u64,
        results: Vec<ExecuteResult>,
    ) -> Result<Output> {
        if self.is_open() {
            let settled = self.state.received.resolve(index, &results);
            self.end(settled.clone().err().map_or(Phase::Autocommit, Phase::CommitFailed));
            return settled.map(|()| Output::Nothing);
        }
        self.state.settings.defer_foreign_keys = false;
        // The command starts with the statements that set up the session's state.
        let setup = results.len().checked_sub(texts(call).len());
        let own = results.into_iter().skip(setup.ok_or_else(|| result_dropped(index))?);
        let output = Ok(Output::Results(own.map(TransactionResult::committed).collect()));
        self.count(call, &output);
        output
    }

    /// Ends a call without a reply. Further statements of its transaction fail with `later`.
    fn fail(&mut self, intent: Intent, later: Error, error: Error) -> Result<Output> {
        let phase = match intent {
            Intent::Commit => Phase::CommitFailed(error.clone()),
            Intent::Inspect | Intent::Run if self.is_open() => Phase::Lost(later),
            _ => Phase::Autocommit,
        };
        self.reset(phase);
        if intent == Intent::Rollback { Ok(Output::Nothing) } else { Err(error) }
    }

    /// Updates the counters as a local session does, for a call whose reply does not have them.
    pub(super) fn count(&self, call: &Call, output: &Result<Output>) {
        let mut counts = texts(call).into_iter().map(|sql| Verb::of(sql) == Verb::Change);
        let mut counters = self.session.counters.lock();
        if let Ok(Output::Results(results)) = output {
            for (result, _) in results.iter().zip(counts).filter(|(_, counts)| *counts) {
                counters.wrote(result);
            }
        } else if output.as_ref().is_err_and(|error| error.kind() == ErrorKind::Constraint)
            && counts.any(|counts| counts)
        {
            counters.wrote(&TransactionResult::of_rows(Rows::default()));
        }
    }
}

/// Closes the session `id` in the owner, and waits until it has rolled back.
pub(super) async fn send_close(link: &Link, id: u64) {
    let call = Some(Call::Close(Empty {}));
    let body = request::Body::Session(SessionCall { session: id, call, ..SessionCall::default() });
    _ = link.call(&body, None).await;
}

/// The SQL of each of the application's statements in `call`.
pub(super) fn texts(call: &Call) -> Vec<&str> {
    match call {
        Call::Execute(statement) | Call::ExecuteStreaming(statement) => {
            vec![statement.sql.as_str()]
        }
        Call::Batch(Batch { statements, sql }) => {
            statements.iter().map(|statement| sql.as_deref().unwrap_or(&statement.sql)).collect()
        }
        _ => Vec::new(),
    }
}

fn temporary_lost() -> Error {
    session_closed().context("temporary tables were lost when the owner of the node stopped")
}
