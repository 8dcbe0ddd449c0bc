//! Answers the calls of the outbox.

use std::time::Duration;

use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::codec;

use crate::backend::Backend;
use crate::ipc::protocol::outbox_call::Call;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{OutboxAdded, OutboxRecords};
use crate::local::LocalNode;

pub(super) async fn answer(
    backend: &Backend,
    node: &LocalNode,
    call: Call,
    timeout: Option<Duration>,
) -> Result<Option<Body>> {
    let list = |records| Some(Body::OutboxRecords(OutboxRecords { records }));
    match call {
        Call::Add(_) | Call::ApplyAgain(_) if backend.sql().fence.is_some() => Err(Error::invalid(
            "the one active instance of `quorumlite run` cannot use the outbox, which would send \
             its writes after it has been replaced: write directly, or use --instances all",
        )),
        Call::Add(record) => {
            let (id, results) = node.add_to_outbox(record, timeout).await?;
            let results = Some(codec::results_to_proto(&results));
            Ok(Some(Body::OutboxAdded(OutboxAdded { id, results })))
        }
        Call::ApplyAgain(id) => {
            let _in_flight = node.handle().writes.token();
            let id = node.core()?.outbox.apply_again(id, node.handle().timeout(timeout)).await?;
            Ok(Some(Body::OutboxAdded(OutboxAdded { id, results: None })))
        }
        Call::Pending(_) => node.core()?.outbox.list(false).await.map(list),
        Call::Rejected(_) => node.core()?.outbox.list(true).await.map(list),
        Call::Dismiss(id) => node.core()?.outbox.dismiss(id).await.map(|()| None),
        Call::Flush(_) => {
            let flush = node.core()?.outbox.flush(node.handle().deadline(timeout));
            node.handle().closing.unless(flush).await.map(|()| None)
        }
    }
}
