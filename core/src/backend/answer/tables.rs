//! Finds the tables that were written after a position.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_cluster::WritePosition;

use crate::ipc::protocol::{FindWritten, Names, Written};
use crate::local::LocalNode;

/// The pause while the database cannot be read, for example during its repair.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// If it waits, it fails only for good.
pub(super) async fn written(node: &LocalNode, find: FindWritten) -> Result<Written> {
    let core = node.core()?;
    let after =
        find.after.map(|index| WritePosition { index, outbox_version: find.outbox_version });
    loop {
        let found = tokio::select! {
            biased;
            cause = core.consensus.stopped() => return Err(cause),
            found = core.databases.written_tables(&find.database, after, find.wait) => found,
        };
        match found {
            Ok((WritePosition { index, outbox_version }, tables)) => {
                return Ok(Written {
                    index,
                    outbox_version,
                    tables: tables.map(|tables| Names { names: tables.into_iter().collect() }),
                });
            }
            Err(error) if error.kind() == ErrorKind::Closed => {
                return Err(core.replica.stopped().unwrap_or(error));
            }
            Err(error) if !find.wait => return Err(error),
            Err(_) => env::sleep(RETRY_DELAY).await,
        }
    }
}
