//! A client's live query: [`RemoteQuery`] in its process, and [`ServedQuery`] in the owner.
//!
//! A cancelled call may lose a result. Calls are therefore numbered, and each names the last one
//! whose result arrived. If that is not the last result that the owner sent, it runs the query
//! again, as a new owner does. The client skips a result that it already has.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_cluster::consensus::codec::{rows_from_proto, statement_to_proto};

use super::dispatcher::LazyDispatcher;
use super::query::{LastResult, LiveQuery, is_statement_error, until};
use crate::local::LocalNode;
use crate::protocol::subscription_call::Call;
use crate::protocol::{NextResult, OpenWatch, reply, request, unexpected};
use crate::remote::{CallError, RemoteNode, RemoteObject};

pub(super) struct RemoteQuery {
    node: RemoteNode,
    statement: Statement,
    object: RemoteObject,
    /// The number of the last call.
    sent: u64,
    /// The number of the last call that returned rows or an error.
    received: u64,
    last: LastResult,
}

impl RemoteQuery {
    pub(super) async fn open(node: &RemoteNode, statement: Statement) -> Result<RemoteQuery> {
        let object = create(node, &statement, false, None).await?;
        let last = LastResult::default();
        Ok(RemoteQuery { node: node.clone(), statement, object, sent: 0, received: 0, last })
    }

    /// See [`Watch::next`](super::Watch::next).
    pub(super) async fn next(&mut self, deadline: Option<Instant>) -> Result<Option<Rows>> {
        let mut has_skipped = false;
        loop {
            if self.object.link.has_ended() {
                self.object =
                    create(&self.node, &self.statement, true, self.timeout(deadline)).await?;
                has_skipped = false;
            }
            let result = match self.request(deadline).await {
                Ok(Ok(None)) => return Ok(None),
                Ok(Ok(Some(reply::Body::Rows(rows)))) => rows_from_proto(Some(rows)),
                Ok(Ok(Some(_))) => return Err(unexpected()),
                Ok(Err(error)) if error.kind() != ErrorKind::Closed => Err(error),
                Ok(Err(_)) | Err(CallError::NotStarted | CallError::Lost) => {
                    match until(deadline, self.object.link.ended()).await {
                        Some(()) => continue,
                        None => return Ok(None),
                    }
                }
                Err(CallError::Unresponsive(error) | CallError::Rejected(error)) => {
                    return Err(error);
                }
            };
            if result.as_ref().is_err_and(|error| !is_statement_error(error)) {
                return result.map(Some);
            }
            self.received = self.sent;
            // An owner that cannot subscribe repeats its error without waiting.
            if self.last.store_if_changed(&result) || (has_skipped && result.is_err()) {
                return result.map(Some);
            }
            has_skipped = true;
        }
    }

    async fn request(
        &mut self,
        deadline: Option<Instant>,
    ) -> Result<Result<Option<reply::Body>>, CallError> {
        self.sent += 1;
        let next = NextResult { watch: self.object.id, number: self.sent, received: self.received };
        let body = request::Body::from(Call::NextResult(next));
        Ok(self.object.link.call(&body, self.timeout(deadline)).await?.take_body())
    }

    fn timeout(&self, deadline: Option<Instant>) -> Option<Duration> {
        let wait = deadline.map(|deadline| deadline.saturating_duration_since(env::now()));
        Some(self.node.long_poll_timeout(wait))
    }
}

async fn create(
    node: &RemoteNode,
    statement: &Statement,
    resume: bool,
    timeout: Option<Duration>,
) -> Result<RemoteObject> {
    let call = Call::Watch(OpenWatch { statement: Some(statement_to_proto(statement)), resume });
    let (reply, link) = node.call(call.into(), timeout).await?;
    Ok(link.object(reply.created))
}

/// A live query, and the number of the last call that it answered with rows or an error.
pub(crate) struct ServedQuery(tokio::sync::Mutex<(LiveQuery, u64)>);

impl ServedQuery {
    /// With `resume`, the statement is not validated: its table may be missing at present.
    pub(crate) async fn open(
        node: &LocalNode,
        dispatcher: &LazyDispatcher,
        statement: Statement,
        resume: bool,
    ) -> Result<ServedQuery> {
        let query = match resume {
            true => LiveQuery::new(node, dispatcher, statement)?,
            false => LiveQuery::open(node, dispatcher, statement).await?,
        };
        Ok(ServedQuery((query, 0).into()))
    }

    pub(crate) async fn next(
        &self,
        number: u64,
        received: u64,
        deadline: Instant,
    ) -> Result<Option<Rows>> {
        let mut state = self.0.lock().await;
        let (query, answered) = &mut *state;
        if *answered != received {
            query.forget_result();
        }
        let stopped = query.dispatcher.stopped.clone();
        let result = stopped.unless(query.next(Some(deadline))).await;
        if !matches!(result, Ok(None)) {
            *answered = number;
        }
        result
    }
}
