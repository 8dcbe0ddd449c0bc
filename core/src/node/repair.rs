//! Checking a replica, and recovering from a command or a clock that has stalled the cluster.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::status::ContentHash;
use quorumlite_sqlite::ReadKind;

use super::{AdminCommand, Node};
use crate::backend::Route;
use crate::local::LocalNode;
use crate::protocol::admin_call::Call;
use crate::protocol::reply::Body;
use crate::protocol::{Empty, unexpected};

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
        self.admin(AdminCommand { index, force, ..AdminCommand::named("void_command") }, timeout)
    }

    /// Retries, on this node only, the command at which it has halted. Use it after fixing an
    /// external cause such as lack of memory. If the process dies again, the node reopens halted.
    /// It also lifts a quarantine that no member can repair, so that data can be saved.
    ///
    /// # Errors
    /// The error that stops the node, if it stops again; `Timeout`.
    pub fn retry_apply(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        self.admin(AdminCommand::named("retry_apply"), timeout)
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
        self.admin(AdminCommand::named("reset_clock"), timeout)
    }

    /// A hash of the local database's content, and the applied index that it belongs to. Two nodes
    /// at the same index have the same hash.
    ///
    /// # Errors
    /// `Closed`, `Corruption`.
    pub fn content_hash(&self) -> impl Future<Output = Result<ContentHash>> + Send {
        boxed(async move {
            match self.backend.route() {
                Route::Local(node) => content_hash(node).await,
                Route::Remote(node) => {
                    match node.ask(Call::ContentHash(Empty {}).into(), None).await? {
                        Some(Body::ContentHash(content)) => {
                            Ok(ContentHash { hash: content.hash, index: content.index })
                        }
                        _ => Err(unexpected()),
                    }
                }
            }
        })
    }
}

async fn content_hash(node: &LocalNode) -> Result<ContentHash> {
    let database = node.core()?.consensus.database().clone();
    let cancel = Cancel::child([node.closing()]);
    let read_guard = node.reads().token();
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
}
