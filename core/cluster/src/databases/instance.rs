//! Keeps a commit that a failover has lost from returning to the active instance of `quorumlite run`.
//!
//! `INSERT … RETURNING` commits when the driver resets the statement, and several drivers ignore that
//! result. The application would take the rows for saved. So the commit waits for its outcome, and if it
//! is lost, the supervisor kills the instance while it still waits. To the application, that is a crash.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_system::Fence;

use super::Databases;

/// The shortest timeout of an instance's commit. Without a majority, the supervisor ends the instance
/// much sooner.
pub(super) const INSTANCE_TIMEOUT: Duration = Duration::from_secs(60);

impl Databases {
    /// Whether the supervisor must end the instance that has `fence`.
    pub fn has_lost_commit(&self, fence: Fence) -> bool {
        *self.lost_commit.lock() == Some(fence)
    }

    /// Whether a supervisor on this machine runs the instance that has `fence`.
    pub(super) fn is_supervised(&self, fence: Fence) -> bool {
        self.active.borrow().contains(&Some(fence))
    }

    /// Runs a `commit` of the instance with `fence`.
    pub(super) async fn commit_or_end_instance(
        &self,
        fence: Fence,
        commit: impl Future<Output = Result<u64>>,
    ) -> Result<u64> {
        let began = env::now();
        let result = tokio::select! {
            biased;
            result = commit => result,
            () = self.instance_ended(fence) => {
                return Err(Error::closed().with_effect(Effect::Unknown));
            }
        };
        let Err(error) = result else { return result };
        if is_lost(&error) || env::since(began) >= INSTANCE_TIMEOUT {
            self.end_instance(fence, &error).await;
        }
        Err(error)
    }

    /// Tells the supervisor about a commit that was lost with `error`, and waits until it has acted.
    pub(super) async fn end_instance(&self, fence: Fence, error: &Error) {
        tracing::warn!(%error, "a commit of the active instance is lost");
        *self.lost_commit.lock() = Some(fence);
        self.instance_ended(fence).await;
    }

    async fn instance_ended(&self, fence: Fence) {
        _ = self.active.subscribe().wait_for(|active| !active.contains(&Some(fence))).await;
    }
}

/// Whether a commit has failed with `error` through no fault of its own, rather than been refused.
pub(super) fn is_lost(error: &Error) -> bool {
    match error.code() {
        ErrorCode::InstanceReplaced | ErrorCode::NodeStopped | ErrorCode::CommitConflict => true,
        _ => error.effect() == Effect::Unknown,
    }
}
