//! Drops a database at the application's request.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, Result};
use quorumlite_pages::proto::Commit;
use quorumlite_pages::{ChangeEncoder, MAIN, names};
use quorumlite_system::Fence;
use quorumlite_system::proto::Receipts;

use super::Databases;
use crate::codec;
use crate::commit::committer::result_of;

impl Databases {
    /// Drops the database `name` with its feeds and keys, and removes it from the tokens that name it. This
    /// waits for its write lock, and reads no page. Returns the log index.
    ///
    /// # Errors
    /// `CONFIG_INVALID` for `main`; `CONFIG_DATABASE_UNKNOWN`; those of a commit.
    pub async fn drop_database(
        self: &Arc<Self>,
        name: &str,
        fence: Option<Fence>,
        deadline: Instant,
    ) -> Result<u64> {
        if name == MAIN {
            let message =
                "the database \"main\" cannot be dropped: use load() to replace its content";
            return Err(Error::invalid(message));
        }
        let existing = || Some(self.store.state(name)).filter(|state| state.exists());
        self.refresh(Consistency::Linearizable, deadline).await?;
        existing().ok_or_else(|| names::unknown(name))?;

        let ticket = self.lock_settled(name, deadline).await?;
        let change = ChangeEncoder::drop(name, existing().ok_or_else(|| names::unknown(name))?)?;
        let receipts = Receipts { forgets_keys: true, drops_database: true, ..Receipts::default() };
        let change = Some(change);
        let receipts = codec::encode(&receipts);
        let commit = Commit { change, keeps_lock: true, fence, receipts, ..Commit::default() };
        result_of(&self.submit(&ticket, commit, self.timeout)?).await
    }
}
