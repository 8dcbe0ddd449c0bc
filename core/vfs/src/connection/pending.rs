//! The pending commits of earlier holders of the write lock, which may still fail.
//!
//! A write transaction may read their pages at once, because its own commit fails unless they
//! succeed. If it ends without a commit, it waits for their outcome then. A transaction that has
//! taken the lock early, but only reads, waits before it sees such a page.

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{ConflictCause, Error, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Commit, Empty, Resume};

use super::{Connection, Lock, Phase};
use crate::client::is_node_gone;
use crate::resume::resume;

impl Connection {
    /// Call this before SQLite gets a page that a pending commit has changed.
    pub(super) fn allow_pending_page(&mut self) -> Result<()> {
        if self.is_writing() {
            self.cache.has_pending_pages = true;
        } else if !InjectedBug::ReadPendingPages.is_active() {
            self.await_pending()?;
        }
        Ok(())
    }

    /// Waits for the outcome of the pending commits, if the transaction has read any of their
    /// pages.
    pub(crate) fn settle(&mut self) -> Result<()> {
        if self.phase == Phase::Writing && self.cache.has_pending_pages {
            self.await_pending()?;
        }
        Ok(())
    }

    /// Waits until the pending commits in the snapshot have succeeded, if it has any.
    fn await_pending(&mut self) -> Result<()> {
        if !self.snapshot.has_unsettled() {
            return Ok(());
        }
        let may_resume = self.lock != Lock::Free && !self.client.is_in_process();
        let mut outcome = self.call(Call::AwaitPending(Empty {}));
        if may_resume && outcome.as_ref().is_err_and(is_node_gone) {
            // This commits nothing, so its failure must not end the instance that has the fence.
            let commit = Some(Commit { fence: None, ..self.confirmation() });
            let request = Resume { commit, grant: Some(self.grant.clone()), sent_after: None };
            outcome = resume(&self.mount, request, 0, self.options.timeout);
        }
        outcome.map_err(|cause| ran_after_failed_commit(&cause))?;
        self.note_settled();
        Ok(())
    }

    /// Says that the pending commits in the snapshot have succeeded.
    pub(super) fn note_settled(&mut self) {
        self.snapshot.is_settled = true;
        self.cache.has_pending_pages = false;
    }
}

/// This transaction has written nothing, whatever becomes of the other.
fn ran_after_failed_commit(cause: &Error) -> Error {
    let message = format!(
        "the transaction ran after another one whose commit has not succeeded, so its results and \
         errors may be wrong: run it again. That commit failed with: {}",
        cause.message()
    );
    Error::conflict(ConflictCause::StaleBase, message)
}
