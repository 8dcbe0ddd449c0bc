//! A hostile device, which sends hand-made requests. The Python tests cover honest ones.

mod commands;
mod requests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorumlite_base::error::Result;
use quorumlite_cluster::consensus::codec;
use quorumlite_cluster::proto;
use quorumlite_cluster::proto::Method;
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
    async fn execute(&self, command: proto::Command) -> String {
        let request =
            proto::ExecuteRequest { command: Some(command), timeout_ms: 30_000, read_lease: 0 };
        code(self.call(Method::Execute as u32, codec::encode(&request)).await)
    }

    fn is_connected(&self) -> bool {
        self.client.is_connected(&self.address, self.lane)
    }
}

/// A command with a new request ID.
fn command(statements: &[Statement]) -> proto::Command {
    static SEQUENCE: AtomicU64 = AtomicU64::new(1);
    proto::Command {
        client: vec![1; 16],
        sequence: SEQUENCE.fetch_add(1, Ordering::Relaxed),
        statements: statements.iter().map(codec::statement_to_proto).collect(),
        ..Default::default()
    }
}

fn code<T>(result: Result<T>) -> String {
    result.map_or_else(|error| error.code().to_owned(), |_| "ok".to_owned())
}
