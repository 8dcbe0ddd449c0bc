//! Catches up for a client's reads, which the client then runs itself.

use std::time::Duration;

use quorumlite_base::error::Result;

use super::client::Client;
use crate::ipc::protocol::{Read, Reply};
use crate::options::ReadOptions;

pub(super) async fn handle(
    client: &Client,
    read: Read,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let options = ReadOptions { timeout, ..read.options()? };
    client.node.backend.catch_up(&options, read.after).await?;
    Ok(Reply::default())
}
