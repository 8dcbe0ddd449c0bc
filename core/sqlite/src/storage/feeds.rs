//! Reads change feeds from the local replica.

use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::changes::Commit;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::feeds::store;
use crate::feeds::store::FeedState;
use crate::runtime::internal;
use crate::storage::database::Database;

const TIMEOUT: Duration = Duration::from_secs(60);

impl Database {
    /// All feeds, sorted by name. Blocks.
    ///
    /// # Errors
    /// Those of a read.
    pub fn feeds(&self) -> Result<Vec<FeedState>> {
        self.in_read_transaction(store::states)
    }

    /// The unacknowledged records of a feed after the position `after`: as many as fit into
    /// `max_bytes`, but at least one if there is any. Blocks.
    ///
    /// # Errors
    /// `CONFIG_FEED_UNKNOWN`, `CONFIG_FEED_LOST`, and those of a read.
    pub fn feed_records(&self, name: &str, after: u64, max_bytes: usize) -> Result<Vec<Commit>> {
        self.in_read_transaction(|conn| store::commits(conn, name, after, max_bytes))?
    }

    fn in_read_transaction<T>(&self, read: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
        // After an error the pool closes the connection, which ends the transaction.
        self.readers().with_connection(env::now() + TIMEOUT, &Cancel::new(), |conn| {
            internal::run(conn, "BEGIN")?;
            let value = read(conn)?;
            internal::run(conn, "ROLLBACK").map(|()| value)
        })
    }
}
