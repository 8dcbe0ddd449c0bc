//! [`HostedSession`]: the session that the owner of a node runs for a client.

use std::sync::Arc;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_cluster::ExternalId;
use quorumlite_cluster::consensus::codec::statement_from_proto;
use quorumlite_sqlite::callbacks::Callbacks;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::control::{Control, control};
use super::counters::Counters;
use super::local::LocalSession;
use super::open::OpenTransaction;
use super::options::SessionOptions;
use super::pragmas::Settings;
use super::wire::description_to_proto;
use crate::local::LocalNode;
use crate::protocol::reply::Body;
use crate::protocol::session_call::Call;
use crate::protocol::{
    Batch, Reply, SessionCall, SessionStart, SessionState, StatementResults, unsupported,
};
use crate::row_stream::RowStream;
use crate::transaction::provisional::SentResults;
use crate::transaction::wire::{decode_params, decode_statements};
use crate::transaction::{TransactionResult, statement_cancelled};

pub(crate) struct HostedSession {
    session: LocalSession,
    /// Locked for the duration of each call.
    client: tokio::sync::Mutex<ClientState>,
}

/// What the owner knows about the client's copy of the session.
struct ClientState {
    epoch: u64,
    callbacks_version: u64,
    settings: Settings,
    sent: SentResults,
    /// Delays the owner's shutdown while a transaction is open.
    shutdown_delay: Option<TaskTrackerToken>,
}

impl HostedSession {
    pub(crate) fn new(node: &LocalNode, start: SessionStart) -> Result<HostedSession> {
        Ok(HostedSession {
            session: LocalSession::new(node, SessionOptions::from_proto(start)?)?,
            client: tokio::sync::Mutex::new(ClientState {
                epoch: 0,
                callbacks_version: 0,
                settings: Settings::new(false),
                sent: SentResults::default(),
                shutdown_delay: None,
            }),
        })
    }

    /// Whether `request` would begin a transaction or a cursor.
    pub(crate) fn begins_work(&self, request: &SessionCall) -> bool {
        let sql = match &request.call {
            Some(Call::Execute(statement) | Call::ExecuteStreaming(statement)) => &statement.sql,
            Some(Call::Control(sql)) => sql,
            call => return matches!(call, Some(Call::QueryStream(_))),
        };
        (request.restore.is_some() || !self.session.in_transaction())
            && matches!(control(sql), Some(Ok(Control::Begin { .. } | Control::Savepoint(_))))
    }

    /// Runs one call. If it returns a stream, that is to become the reply's cursor. A transaction
    /// that the call begins keeps `shutdown_delay`.
    pub(crate) async fn call(
        &self,
        request: SessionCall,
        callbacks: Option<Callbacks>,
        shutdown_delay: Option<TaskTrackerToken>,
    ) -> Result<(Reply, Option<RowStream>)> {
        let (session, call) = (&self.session, request.call.ok_or_else(unsupported)?);
        let id = request.request_id.map(ExternalId::try_from).transpose()?;
        if matches!(call, Call::Close(_)) {
            session.close().await;
            self.client.lock().await.shutdown_delay = None;
            return Ok((Reply::default(), None));
        }
        let mut client = self.client.lock().await;
        if request.epoch < client.epoch {
            return Err(statement_cancelled());
        }
        if request.epoch > client.epoch {
            self.restore(&mut client, request.restore.unwrap_or_default()).await;
            client.epoch = request.epoch;
        }
        if let Some(callbacks) = callbacks
            && request.callbacks_version > client.callbacks_version
        {
            session.set_callbacks(callbacks);
            client.callbacks_version = request.callbacks_version;
        }
        client.sent.observe(&request.observed);

        let info = match call {
            Call::Describe(sql) => session.describe(sql).await?,
            Call::DescribeCached(sql) => {
                Arc::unwrap_or_clone(boxed(session.describe_cached(&sql)).await?)
            }
            Call::QueryStream(statement) => {
                let statement = statement_from_proto(statement)?;
                return Ok((Reply::default(), session.query_stream(&statement).await?));
            }
            Call::Sync(_) => return Ok((Reply::default(), None)),
            call => {
                session.lock().await.state.request_id = id;
                let (results, stream) = match self.execute(call).await {
                    Ok((results, stream)) => (Ok(results), stream),
                    Err(error) => (Err(error), None),
                };
                client.shutdown_delay = client.shutdown_delay.take().or(shutdown_delay);
                return Ok((self.reply(&mut client, results).await, stream));
            }
        };
        Ok((Body::Description(description_to_proto(info)).into(), None))
    }

    /// Rolls back, and adopts the client's counters and settings.
    async fn restore(&self, client: &mut ClientState, saved: SessionState) {
        let mut guard = self.session.lock().await;
        if let Some(open) = guard.state.open.take() {
            open.transaction.rollback().await;
        }
        (client.sent, client.shutdown_delay) = (SentResults::default(), None);
        client.settings = Settings::from_proto(&saved.settings.unwrap_or_default());
        guard.state.settings.clone_from(&client.settings);
        (guard.state.failed_commit, guard.state.needs_transaction) = (None, false);
        let counters = Counters::from_proto(saved.counters.unwrap_or_default());
        *self.session.inner.counters.lock() = counters;
    }

    async fn execute(&self, call: Call) -> Result<(Vec<TransactionResult>, Option<RowStream>)> {
        let session = &self.session;
        let results = match call {
            Call::Execute(statement) => {
                let Statement { sql, params, .. } = statement_from_proto(statement)?;
                vec![session.execute(sql, params).await?]
            }
            Call::ExecuteStreaming(statement) => {
                let Statement { sql, params, .. } = statement_from_proto(statement)?;
                let (result, stream) = session.execute_streaming(sql, params).await?;
                return Ok((vec![result], stream));
            }
            Call::Batch(Batch { statements, sql: None }) => {
                session.execute_batch(decode_statements(statements)?).await?
            }
            Call::Batch(Batch { statements, sql: Some(sql) }) => {
                vec![session.execute_many(sql, decode_params(statements)?).await?]
            }
            Call::Control(sql) => {
                let control = control(&sql).ok_or_else(unsupported)??;
                let mut guard = session.lock().await;
                guard.state.check()?;
                // An ended transaction stays open here, so that the next statement reports it.
                boxed(session.control_all(&mut guard.state, control)).await?;
                Vec::new()
            }
            _ => return Err(unsupported()),
        };
        Ok((results, None))
    }

    /// Adds the session's state to the results of a call.
    async fn reply(
        &self,
        client: &mut ClientState,
        results: Result<Vec<TransactionResult>>,
    ) -> Reply {
        let mut guard = self.session.lock().await;
        let state = &mut *guard.state;
        // The client answers the statement after a failed commit, because the owner may change.
        state.failed_commit = None;
        let body = match (std::mem::take(&mut state.needs_transaction), results) {
            (true, _) => {
                Body::Results(StatementResults { results: Vec::new(), needs_transaction: true })
            }
            (false, Ok(results)) => client.sent.encode(&results),
            (false, Err(error)) => Body::Error((&error).into()),
        };
        let settings = (client.settings != state.settings).then(|| {
            client.settings.clone_from(&state.settings);
            state.settings.to_proto()
        });
        let session = SessionState {
            in_transaction: state.open.is_some(),
            outermost_savepoint: state.open.as_ref().and_then(outermost_savepoint),
            has_temporary: state.temporary.may_exist(),
            counters: self.session.inner.counters.lock().to_proto(),
            settings,
            settled: client.sent.take_settled(),
        };
        if !session.in_transaction {
            (client.sent, client.shutdown_delay) = (SentResults::default(), None);
        }
        Reply { session: Some(session), ..Reply::from(body) }
    }
}

/// The name of the savepoint that began the transaction, unless a later one has the same name.
fn outermost_savepoint(open: &OpenTransaction) -> Option<String> {
    let (name, _) = open.savepoints.first().filter(|_| open.by_savepoint)?;
    matches!(open.savepoint(name), Ok(0)).then(|| name.clone())
}
