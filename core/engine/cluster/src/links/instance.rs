//! [`InstanceGuard`]: keeps the application under `quorumlite run` (the **active instance**) from
//! continuing after a failover has lost one of its commits.
//!
//! `INSERT … RETURNING` commits when the driver resets the statement, and several drivers ignore
//! that result. The application would assume that the rows are saved. So the commit waits for its
//! outcome, and if it is lost, the supervisor kills the instance while it still waits. To the
//! application, that is a crash.
//!
//! When another process takes the node over, the instance's commits can reach it before the
//! supervisor does. A new owner therefore assumes at first that every commit with a [`Fence`],
//! which identifies an instance, has a supervisor.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{ConflictCause, Effect, Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_system::Fence;

use crate::files::Runners;

/// The shortest timeout of an instance's commit. Without a majority, the supervisor ends the
/// instance much sooner.
pub(super) const INSTANCE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct InstanceGuard {
    runners: Arc<Runners>,
    /// The fence of the last active instance of which a failover has lost a commit.
    lost_commit: Mutex<Option<Fence>>,
}

impl InstanceGuard {
    pub(super) fn new(runners: &Arc<Runners>) -> InstanceGuard {
        InstanceGuard { runners: runners.clone(), lost_commit: Mutex::default() }
    }

    pub(super) fn has_lost_commit(&self, fence: Fence) -> bool {
        *self.lost_commit.lock() == Some(fence)
    }

    /// Whether a supervisor on this machine may be running the instance that has `fence`.
    pub(super) fn may_be_supervised(&self, fence: Fence) -> bool {
        !self.runners.is_complete() || self.runners.has_fence(fence)
    }

    /// Runs a `commit` of the instance with `fence`. If it is lost, this waits until the supervisor
    /// has acted.
    ///
    /// # Errors
    /// A refusal of the commit; `CLOSED` once the supervision has ended. If that is because this
    /// node closes, the connection takes the commit to the next owner.
    pub(super) async fn commit_or_end(
        &self,
        fence: Fence,
        commit: impl Future<Output = Result<u64>>,
    ) -> Result<u64> {
        let began = env::now();
        let unless_lost = async {
            match commit.await {
                Err(error) if is_lost(&error) || env::since(began) >= INSTANCE_TIMEOUT => {
                    tracing::warn!(%error, "a commit of the active instance is lost");
                    *self.lost_commit.lock() = Some(fence);
                    std::future::pending().await
                }
                result => result,
            }
        };
        tokio::select! {
            biased;
            result = unless_lost => result,
            () = self.runners.await_end_of(fence) => {
                Err(Error::closed().with_effect(Effect::Unknown))
            }
        }
    }
}

/// Whether a commit has failed with `error` through no fault of its own, rather than been refused.
fn is_lost(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::InstanceReplaced | ErrorCode::NodeStopped)
        || error.has_cause(ConflictCause::StaleBase)
        || error.effect() == Effect::Unknown
}
