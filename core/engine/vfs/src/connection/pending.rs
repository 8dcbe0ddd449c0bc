//! The pending commits of earlier holders of the write lock, which may still fail.
//!
//! An application acts on results and errors before it commits, so its transaction waits for the
//! outcome of those commits before it gets a page that they have changed. Any other page is the same
//! whether they succeed or not, so transactions on different pages still share a sync.
//!
//! Only the leader's single writes read such a page at once. Their results are held back until their
//! own commit, which fails unless the pending ones succeed.

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{ConflictCause, Error, ErrorCode, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Commit, Empty, Resume};

use super::{Connection, Lock, Phase};
use crate::client::is_node_gone;
use crate::resume::resume;

impl Connection {
    /// Whether reading a page may have to wait for the outcome of a pending commit.
    pub(crate) fn has_pending_commits(&self) -> bool {
        self.snapshot.has_unsettled()
    }

    /// Call this before SQLite gets a page that a pending commit has changed.
    pub(super) fn allow_pending_page(&mut self) -> Result<()> {
        if self.runs_single_writes {
            self.cache.has_pending_pages = true;
            return Ok(());
        }
        let bug = match self.is_writing() {
            true => InjectedBug::AcknowledgeDirtyRead,
            false => InjectedBug::ReadPendingPages,
        };
        if bug.is_active() { Ok(()) } else { self.await_pending() }
    }

    /// Waits for the outcome of the pending commits, if the transaction has read any of their
    /// pages.
    pub(super) fn settle(&mut self) -> Result<()> {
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
        let mut outcome = self.call(Call::AwaitPending(Empty {})).map(drop);
        if may_resume && outcome.as_ref().is_err_and(is_node_gone) {
            outcome = self.confirm_with_next_owner();
        }
        outcome.map_err(ran_after_failed_commit)?;
        self.note_settled();
        Ok(())
    }

    /// Asks the node's next owner whether the pending commits have succeeded.
    fn confirm_with_next_owner(&mut self) -> Result<()> {
        if self.lock == Lock::Held {
            return self.reclaim_lock();
        }
        // An early lock has ended with the owner, so a write must ask the next one.
        self.lock = Lock::Free;
        // This commits nothing, so its failure must not end the instance that has the fence.
        let commit = Some(Commit { fence: None, ..self.confirmation() });
        let request = Resume { commit, grant: Some(self.grant.clone()), sent_after: None };
        resume(&self.mount, request, 0, self.options.timeout).map(drop)
    }

    /// Says that the pending commits in the snapshot have succeeded.
    pub(super) fn note_settled(&mut self) {
        self.snapshot.is_settled = true;
        self.cache.has_pending_pages = false;
    }
}

/// This transaction has written nothing, whatever becomes of the other.
fn ran_after_failed_commit(cause: Error) -> Error {
    if cause.code() == ErrorCode::Cancelled {
        return cause;
    }
    let message = format!(
        "the transaction ran after another one whose commit has not succeeded, and nothing of it \
         was applied: run it again. That commit failed with: {}",
        cause.message()
    );
    Error::conflict(ConflictCause::StaleBase, message)
}
