//! Checking a replica, and recovering from a command or a clock that has stalled the cluster.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::status::ContentHash;
use quorumlite_sqlite::ReadKind;

use super::Node;

impl Node {
    /// Makes every node skip the log entry at `index`, which none could apply. Its senders get
    /// `COMMAND_VOIDED`. This can be called on any node, needs a majority, and returns when this
    /// node has passed the entry.
    ///
    /// Take `index` from [`Status::halted`](crate::Status::halted). A member that did apply the
    /// entry would diverge and stop, so the call is refused if the leader or a reachable member has
    /// applied it, or if none has halted there. `force` ignores the other members' state.
    ///
    /// # Errors
    /// `Config` (`CONFIG_VOID`) if it is refused; `Unavailable` or `Timeout` without a quorum.
    pub fn void_command(
        &self,
        index: u64,
        force: bool,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            let deadline = self.backend.deadline(timeout);
            let core = self.backend.unported().core()?;
            let at = core.recovery.void_on_leader(index, force, deadline).await?;
            core.recovery.wait_voided(index, at, deadline).await?;
            self.backend.unported().advance_to(at);
            Ok(())
        })
    }

    /// Retries, on this node only, the command at which it has halted. Use it after fixing an
    /// external cause such as lack of memory. If the process dies again, the node reopens halted.
    /// Does nothing on a node that has not halted.
    ///
    /// # Errors
    /// The error that stops the node, if it stops again; `Timeout`.
    pub fn retry_apply(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            self.backend
                .unported()
                .core()?
                .recovery
                .retry_apply(self.backend.deadline(timeout))
                .await
        })
    }

    /// Resets log time (`CURRENT_TIMESTAMP`, `uuid7()`) to the leader's clock on all nodes. Log
    /// time never decreases otherwise, so one write under a clock that was far ahead freezes it.
    /// This can be called on any node, and returns when that node has applied the reset.
    ///
    /// # Errors
    /// `Config` (`CONFIG_CLOCK`) if log time is not ahead of the leader's clock; `Unavailable` or
    /// `Timeout` without a quorum.
    pub fn reset_clock(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            let deadline = self.backend.deadline(timeout);
            let core = self.backend.unported().core()?;
            let at = core.recovery.reset_clock_on_leader(deadline).await?;
            core.replica.wait_applied(at, deadline).await?;
            self.backend.unported().advance_to(at);
            Ok(())
        })
    }

    /// A hash of the local database's content, and the applied index that it belongs to. Two nodes
    /// at the same index have the same hash.
    ///
    /// # Errors
    /// `Closed`, `Corruption`.
    pub fn content_hash(&self) -> impl Future<Output = Result<ContentHash>> + Send {
        boxed(async move {
            let database = self.backend.unported().core()?.consensus.database().clone();
            let cancel = Cancel::child([self.backend.closing()]);
            let read_guard = self.backend.unported().reads().token();
            let work = async {
                // After an hour of waiting, the hash runs without a permit.
                let deadline = env::now() + Duration::from_secs(3600);
                let permit = database.readers().admit(ReadKind::ContentHash, deadline).await.ok();
                let (_on_drop, cancel) = (cancel.on_drop(), cancel.clone());
                let hash = blocking::run(move || {
                    let hash = database.cancellable_content_hash(&cancel);
                    drop((permit, read_guard));
                    hash
                });
                hash.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
            };
            let (hash, index) = cancel.unless(work).await?;
            Ok(ContentHash { hash, index })
        })
    }
}
