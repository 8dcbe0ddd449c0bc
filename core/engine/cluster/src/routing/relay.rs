//! The two hops of a dial-out replica's request: to its member, and from there to the leader. Only
//! the replica retries.

use std::time::Instant;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_transport::CallError;

use super::leader::{Attempt, Request, Router, is_write, no_answer, outcome, replaced};
use crate::codec;
use crate::proto::{self, Method};
use crate::replica::uplink::Uplink;
use quorumlite_consensus::not_ready;

impl Router {
    /// On a dial-out replica, sends `request` to its member once.
    ///
    /// `began` is when the call started, or `None` if an earlier attempt may have taken effect.
    /// Only a call without such an attempt fails before its deadline because the replica is
    /// suspended or offline.
    pub(super) async fn send_up<T>(
        &self,
        uplink: &Uplink,
        began: Option<Instant>,
        deadline: Instant,
        request: &Request,
        decode: &impl Fn(Bytes) -> Result<T>,
    ) -> Attempt<T> {
        if let (Some(_), Err(suspended)) = (began, self.replica.client.check_not_suspended()) {
            return Attempt::Done(Err(suspended));
        }
        let Some(connection) = uplink.connection() else {
            let error = self.replica.no_leader();
            if began.is_some() && began <= uplink.state.borrow().fails_before {
                return Attempt::Done(Err(error));
            }
            uplink.wanted.notify_one();
            return Attempt::NotExecuted(error);
        };
        if is_write(request.method) && uplink.state.borrow().is_copying {
            let reason = "this replica is fetching pages to catch up: retry when it has finished";
            return Attempt::NotExecuted(not_ready(reason));
        }
        let member = &connection.link.peer.node_id;
        let (_, timeout) = request.limits(deadline);
        let exchange = async {
            let sent = connection.call(request.method, request.body(timeout), timeout).await;
            // The answer counts only once its index is applied here. Otherwise a connection lost in
            // between would block `session` reads for as long as the replica is offline.
            let index = index_of(request.method, &sent).unwrap_or(0);
            let mut applied = self.replica.consensus.apply.applied();
            let _probed = connection.expect_traffic(0);
            tokio::select! {
                biased;
                _ = applied.wait_for(|applied| *applied >= index) => sent,
                error = connection.link.closed() => Err(CallError::Lost(error)),
            }
        };
        match env::timeout_at(deadline, exchange).await {
            Ok(sent) => outcome(member, sent, decode),
            Err(_) => Attempt::Unknown(no_answer(member)),
        }
    }

    /// On a member that does not lead, passes a replica's request to the leader.
    pub(crate) async fn relay(&self, method: Method, body: Bytes) -> Result<Bytes> {
        let Some((leader, address)) = self.replica.consensus.leadership.leader_address() else {
            return Err(not_relayed(&self.replica.no_leader()));
        };
        // The leader enforces the timeout in the body.
        let request = Request { timeout: env::FOREVER, ..Request::new(method, body) };
        let deadline = env::now() + env::FOREVER;
        let sent = self.send(&leader, &address, deadline, &request, &Ok);
        match self.unless_replaced(&leader, &address, deadline, sent).await {
            Some(Ok(Attempt::Done(result))) => result,
            Some(Ok(Attempt::NotExecuted(e))) => Err(not_relayed(&e)),
            Some(Ok(Attempt::Unknown(e))) => Err(e.with_effect(Effect::Unknown)),
            _ => Err(replaced()),
        }
    }
}

/// The error for a request that the member has not sent to the leader. Its kind is always
/// `Unavailable`, so that the replica tries again.
fn not_relayed(cause: &Error) -> Error {
    match cause.kind() {
        ErrorKind::Unavailable => cause.clone(),
        _ => Error::new(ErrorCode::NoLeader, cause.message()),
    }
}

/// The highest log index that the caller's session learns from an answer.
fn index_of(method: Method, answer: &Result<Bytes, CallError>) -> Option<u64> {
    let body = match answer {
        Ok(body) => body.clone(),
        Err(e) => return e.error().index(),
    };
    let last = |done: proto::ExecuteResponse| Some(done.results.last()?.index);
    match method {
        Method::Command => last(codec::decode(body, "results").ok()?),
        Method::Execute => {
            let group: proto::GroupResponse = codec::decode(body, "results").ok()?;
            let index = |r: proto::GroupResult| r.done.map_or_else(|| r.error?.index, last);
            group.results.into_iter().filter_map(index).max()
        }
        _ => None,
    }
}
