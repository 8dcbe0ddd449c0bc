//! What a client's reads need from the owner. The calls are repeated after a takeover.

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_cluster::codec::{rows_from_proto, statement_to_proto};

use super::RemoteNode;
use crate::ipc::protocol::{Read, body_of, request};
use crate::options::ReadOptions;

impl RemoteNode {
    /// See [`LocalNode::catch_up`](crate::local::LocalNode::catch_up).
    pub(crate) async fn catch_up(
        &self,
        level: Consistency,
        options: &ReadOptions,
        after: u64,
    ) -> Result<()> {
        let read = Read { after, ..Read::new(options, level) };
        self.ask(request::Body::Read(read), options.timeout).await.map(drop)
    }

    /// Runs a read at `weak`.
    pub(crate) async fn query_leader(
        &self,
        database: &str,
        statement: &Statement,
        options: &ReadOptions,
    ) -> Result<Rows> {
        let read = Read {
            database: database.to_owned(),
            statement: Some(statement_to_proto(statement)),
            ..Read::new(options, Consistency::Weak)
        };
        let body = self.ask(request::Body::Read(read), options.timeout).await?;
        rows_from_proto(Some(body_of!(Rows, body)?))
    }
}
