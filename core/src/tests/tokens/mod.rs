//! A hostile device, which sends hand-made requests. The Python tests cover honest ones.

mod commands;
mod requests;
mod sightings;
mod tenants;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorumlite_base::error::Result;
use quorumlite_cluster::codec;
use quorumlite_cluster::proto::Method;
use quorumlite_cluster::{group_from_proto, proto};
use quorumlite_system::proto::{Receipt, RequestId};
use quorumlite_transport::{Build, CallError, Client, ClusterId, Lane, Local, Security, Tls};

use super::TEST_TIMEOUT;
use crate::{Node, Statement};

/// Claims to be the member `n1` at another address.
struct Impostor(Option<ClusterId>, Build);

impl Local for Impostor {
    fn node_id(&self) -> String {
        "n1".to_owned()
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        self.0
    }

    fn build(&self) -> Build {
        self.1.clone()
    }

    fn address(&self) -> Option<String> {
        Some("127.0.0.1:1".to_owned())
    }
}

struct Caller {
    client: Client,
    address: String,
    lane: Lane,
}

impl Caller {
    fn new(member: &Node, token: &str) -> Caller {
        Caller::with(member, &Security::Token(token.to_owned()))
    }

    fn with(member: &Node, security: &Security) -> Caller {
        let replica = &member.core_for_test().replica;
        let local = Arc::new(Impostor(replica.identity.cluster_id(), replica.identity.build()));
        let client = Client::new(Tls::from_config(security).unwrap(), local);
        Caller { client, address: replica.address().unwrap().to_owned(), lane: Lane::Replica }
    }

    async fn call(&self, method: u32, body: Bytes) -> Result<Bytes> {
        self.client.reset_backoff(&self.address);
        let call = self.client.call(&self.address, None, self.lane, method, body, TEST_TIMEOUT);
        call.await.map_err(CallError::into_error)
    }

    /// Returns the error code, or "ok".
    async fn execute(&self, write: proto::Write) -> String {
        let answer = self.call(Method::Execute as u32, request(vec![write])).await;
        code(answer.and_then(|body| group_from_proto(codec::decode(body, "results")?)?.remove(0)))
    }

    fn is_connected(&self) -> bool {
        self.client.is_connected(&self.address, self.lane)
    }
}

/// A write with a new request ID.
fn command(statements: &[Statement]) -> proto::Write {
    static SEQUENCE: AtomicU64 = AtomicU64::new(1);
    let sequence = SEQUENCE.fetch_add(1, Ordering::Relaxed);
    let id = Some(RequestId { client_high: 1, client_low: 1, sequence, acked_below: 0 });
    proto::Write {
        receipt: Some(Receipt { id, ..Default::default() }),
        statements: statements.iter().map(codec::statement_to_proto).collect(),
        ..Default::default()
    }
}

fn with_receipt(mut write: proto::Write, change: impl FnOnce(&mut Receipt)) -> proto::Write {
    change(write.receipt.get_or_insert_default());
    write
}

fn with_id(write: proto::Write, change: impl FnOnce(&mut RequestId)) -> proto::Write {
    with_receipt(write, |receipt| change(receipt.id.get_or_insert_default()))
}

fn request(writes: Vec<proto::Write>) -> Bytes {
    let database = "main".to_owned();
    let timeout_ms = 30_000;
    codec::encode(&proto::ExecuteRequest {
        writes,
        database,
        timeout_ms,
        run_ms: timeout_ms,
        read_lease: 0,
    })
}

fn code<T>(result: Result<T>) -> String {
    result.map_or_else(|error| error.code().as_str().to_owned(), |_| "ok".to_owned())
}
