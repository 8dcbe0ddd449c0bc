//! Catches up for a client's reads, and forwards those at `weak`.

use std::time::Duration;

use quorumlite_base::error::Result;
use quorumlite_cluster::codec::{rows_to_proto, statement_from_proto};

use super::client::Client;
use crate::ipc::protocol::{Read, Reply, reply};
use crate::options::ReadOptions;

pub(super) async fn handle(
    client: &Client,
    read: Read,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let options = ReadOptions { timeout, ..read.options()? };
    let Some(statement) = read.statement else {
        return client.node.backend.catch_up(&options, read.after).await.map(|()| Reply::default());
    };
    let rows =
        client.on(&read.database).query_with(statement_from_proto(statement)?, options).await?;
    Ok(reply::Body::Rows(rows_to_proto(&rows)).into())
}
