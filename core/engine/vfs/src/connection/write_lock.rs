//! Begins and ends a write transaction, with the database's write lock.
//!
//! A transaction that will probably write asks for the lock **early**, before its snapshot. Any
//! other asks when SQLite does, and must then move its snapshot to the last version.

use std::time::Duration;

use quorumlite_base::error::{Effect, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{self, Empty, Grant, Reply, Resume};

use super::{Connection, Lock, Phase, Refusal};
use crate::client::{Client, should_retry};
use crate::interrupt::interrupted;

impl Connection {
    /// Takes the write lock, and moves to the last version if that changes no page in SQLite's
    /// cache. `busy` is SQLite's busy handler: it returns how long to wait, or `None` to give up.
    pub(crate) fn begin_write(
        &mut self,
        busy: impl FnMut() -> Option<Duration>,
    ) -> Result<Result<(), Refusal>> {
        // Its pages would build on writes that the cluster does not have.
        if self.overlays.current().is_some() && !self.is_speculative {
            return Ok(Err(Refusal::Stale));
        }
        let is_confirmed = self.confirm_early_lock();
        if !is_confirmed && !self.is_speculative {
            if self.lock == Lock::Free {
                self.pause_with_snapshot();
            }
            let Some(grant) = self.wait_for_lock(busy)? else { return Ok(Err(Refusal::Busy)) };
            let has_moved = self.move_to(grant).inspect_err(|_| self.unlock())?;
            if !has_moved {
                self.unlock();
                return Ok(Err(Refusal::Stale));
            }
        }
        let is_excluded = self.is_excluded().inspect_err(|_| self.unlock())?;
        if is_excluded {
            self.unlock();
            return Ok(Err(Refusal::Busy));
        }
        self.lock = if self.is_speculative { Lock::Free } else { Lock::Held };
        self.phase = Phase::Writing;
        self.attachment.counts_as_read = false;
        Ok(Ok(()))
    }

    /// Releases the write lock.
    ///
    /// # Errors
    /// The transaction has read pending pages and not committed, and their commit has failed.
    pub(crate) fn end_write(&mut self) -> Result<()> {
        self.unlock();
        let settled = self.settle();
        self.phase = Phase::Reading;
        settled
    }

    /// Asks for the lock before the snapshot is taken. Returns `None` if it is busy.
    pub(super) fn lock_early(&mut self) -> Result<Option<Grant>> {
        self.return_to_node()?;
        let request = proto::Lock { is_early: true, wait_us: 0 };
        Ok(self.request_lock(request, self.options.timeout)?.grant)
    }

    /// Returns whether the transaction has an early lock that the node has not revoked. It no
    /// longer can then.
    fn confirm_early_lock(&self) -> bool {
        let Lock::Early(number) = self.lock else { return false };
        // A guest has the node confirm it.
        let memory = self.files.as_ref().map(|files| &files.memory);
        let memory = memory.filter(|memory| memory.is_writable());
        // In this order, because the node may turn an offer into an early lock meanwhile.
        self.confirm_offer()
            || memory.is_some_and(|memory| memory.lock_slot(number).take_early_lock())
    }

    /// Returns `None` if the busy handler gives up, unless the lock is busy because of an outage.
    fn wait_for_lock(
        &mut self,
        mut busy: impl FnMut() -> Option<Duration>,
    ) -> Result<Option<Grant>> {
        // Only the first request may wait for other nodes until the timeout.
        let mut reply = self.lock_late(Duration::ZERO, self.options.timeout)?;
        while reply.grant.is_none() {
            // A busy handler's waits are too short to be interrupted.
            if self.interruption.as_ref().is_some_and(|is_interrupted| is_interrupted()) {
                return Err(interrupted(Effect::None));
            }
            let Some(wait) = busy() else { break };
            reply = self.lock_late(wait, Duration::ZERO)?;
        }
        reply.outage.map_or(Ok(reply.grant), |outage| Err(outage.into()))
    }

    /// Asks for the lock within a transaction, also from a node that has restarted since. The node
    /// may `wait` for a holder that makes no progress.
    fn lock_late(&mut self, wait: Duration, timeout: Duration) -> Result<Reply> {
        let request = proto::Lock { is_early: false, wait_us: wait.as_micros() as u64 };
        let mut deadline = None;
        loop {
            let attached = if self.client.is_connected() { Ok(()) } else { self.reattach() };
            match attached.and_then(|()| self.request_lock(request, timeout)) {
                Err(error) if should_retry(&error, &mut deadline, self.options.timeout) => {}
                result => return result,
            }
        }
    }

    fn request_lock(&mut self, request: proto::Lock, timeout: Duration) -> Result<Reply> {
        self.lock = Lock::Free;
        let reply = match self.take_offer(request.is_early) {
            Some(grant) => Reply { grant: Some(grant), ..Reply::default() },
            None => {
                self.offer = None;
                let interruption = self.interruption.as_ref();
                self.client.call_unless(Call::Lock(request), timeout, interruption)?
            }
        };
        self.lock = reply.grant.as_ref().map_or(Lock::Free, |grant| Lock::Early(grant.early));
        self.grant = reply.grant.clone().unwrap_or_default();
        Ok(reply)
    }

    /// Moves the snapshot to the head of `grant`. Returns false if the transaction may have read a
    /// page that differs there.
    fn move_to(&mut self, grant: Grant) -> Result<bool> {
        if self.has_moved() {
            self.files = None;
            return Ok(false);
        }
        if self.pin_again().is_err() {
            return Ok(false);
        }
        if !self.snapshot.advance(grant, self.version, |number| self.cache.may_have(number))? {
            return Ok(false);
        }
        if self.version != self.snapshot.state.version {
            self.version = self.snapshot.state.version;
            // The cache is valid, but `PRAGMA data_version` must change, which it does when that is
            // dropped.
            self.cache.invalidate();
        }
        self.snapshot.is_settled = false;
        Ok(true)
    }

    pub(super) fn unlock(&mut self) {
        self.grant = Grant::default();
        let had_lock = std::mem::replace(&mut self.lock, Lock::Free) != Lock::Free;
        if had_lock && !self.return_offer() {
            self.client.notify(Call::Unlock(Empty {}));
        }
    }

    /// Gets the transaction's write lock back from the node's next owner.
    pub(super) fn reclaim_lock(&mut self) -> Result<()> {
        let commit = Some(proto::Commit { continues: true, ..self.confirmation() });
        let request = Resume { commit, grant: Some(self.grant.clone()), sent_after: None };
        let mut deadline = None;
        loop {
            self.client = Client::default();
            match self.reattach().and_then(|()| self.call(Call::Resume(request.clone()))) {
                Ok(_) => break,
                Err(error) if should_retry(&error, &mut deadline, self.options.timeout) => {}
                Err(error) => return Err(error),
            }
        }
        self.lock = Lock::Held;
        Ok(())
    }
}
