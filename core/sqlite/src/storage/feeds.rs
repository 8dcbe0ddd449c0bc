//! Reads change feeds from the local replica.

use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::changes::Commit;
use quorumlite_base::env;
use quorumlite_base::error::Result;

use crate::feeds::store;
use crate::runtime::internal;
use crate::storage::database::Database;

const TIMEOUT: Duration = Duration::from_secs(60);

impl Database {
    /// The unacknowledged records of a feed after the position `after`: as many as fit into
    /// `max_bytes`, but at least one if there is any. Blocks.
    ///
    /// # Errors
    /// `CONFIG_FEED_UNKNOWN`, `CONFIG_FEED_LOST`, and those of a read.
    pub fn feed_records(&self, name: &str, after: u64, max_bytes: usize) -> Result<Vec<Commit>> {
        // After an error the pool closes the connection, which ends the transaction.
        self.readers().with_connection(env::now() + TIMEOUT, &Cancel::new(), |conn| {
            internal::run(conn, "BEGIN")?;
            let commits = store::commits(conn, name, after, max_bytes)?;
            internal::run(conn, "ROLLBACK").map(|()| commits)
        })?
    }
}
