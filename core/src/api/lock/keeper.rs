//! The task that acquires, renews and releases one lock. It releases the lock even if the caller
//! has stopped waiting.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_cluster::Caller;
use quorumlite_system::Action;
use quorumlite_system::leases::{Claim, ClaimResult};
use tokio::sync::oneshot;

use super::held::{BootInstant, LeaseState, Lock};
use crate::backend::{Backend, Request};

/// The delay before retrying a failed renewal.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The result of one attempt to acquire a lock.
pub(super) enum AcquireResult {
    Acquired(Lock),
    /// Another holder's lease lasts this long unless renewed.
    Contended {
        left: Duration,
    },
}

/// Requests the lock once.
pub(super) async fn take(node: &Backend, claim: Claim, deadline: Instant) -> Result<AcquireResult> {
    // Closing waits for the release as for any write.
    let in_flight = node.writes().token();
    node.check_open()?;
    let ttl = Duration::from_micros(claim.ttl_us.cast_unsigned());
    let keeper = RenewalTask { node: node.clone(), claim, ttl };
    let (sender, receiver) = oneshot::channel();
    node.runtime().spawn(async move {
        keeper.run(deadline, sender).await;
        drop(in_flight);
    });
    receiver.await.unwrap_or_else(|_| Err(Error::closed()))
}

struct RenewalTask {
    node: Backend,
    claim: Claim,
    ttl: Duration,
}

impl RenewalTask {
    async fn run(self, deadline: Instant, sender: oneshot::Sender<Result<AcquireResult>>) {
        let mut may_hold = false;
        let (token, requested, state) = loop {
            let requested = BootInstant::now();
            let error = match self.send(self.claim.take(), deadline).await {
                Ok(ClaimResult::Refused { left_us }) => {
                    let left = Duration::from_micros(left_us.cast_unsigned());
                    return drop(sender.send(Ok(AcquireResult::Contended { left })));
                }
                Ok(ClaimResult::Held { token }) if requested.elapsed() < self.ttl / 2 => {
                    break (token, requested, Arc::new(LeaseState::new(requested, self.ttl)));
                }
                // Too little time is left for a renewal. Acquiring it again extends the lease.
                Ok(ClaimResult::Held { .. }) => {
                    may_hold = true;
                    if env::now() < deadline && !sender.is_closed() {
                        continue;
                    }
                    let message =
                        "the cluster takes more than half of the ttl to respond: increase the ttl";
                    Error::new(ErrorCode::Timeout, message)
                }
                Err(error) => error,
            };
            may_hold |= error.effect() == Effect::Unknown || error.kind() == ErrorKind::Timeout;
            drop(sender.send(Err(error)));
            if may_hold {
                self.release().await;
            }
            return;
        };
        // These also fire if the runtime drops the task.
        let _ends = (state.ended.clone().drop_guard(), state.released.clone().drop_guard());
        let Claim { name, holder, .. } = self.claim.clone();
        let lock = Lock { name, token, holder, state: state.clone() };
        // If the caller is gone, the lock is dropped, which releases it.
        drop(sender.send(Ok(AcquireResult::Acquired(lock))));
        let kept = async {
            state.ended.run_until_cancelled(self.renew(&state, requested)).await;
            state.ended.cancel();
            // Do not release a lost lock yet: its holder has the rest of the ttl to stop.
            state.release_requested.cancelled().await;
            Ok(())
        };
        _ = self.node.closing().unless(kept).await;
        state.ended.cancel();
        self.release().await;
    }

    /// Returns when the lock is lost.
    async fn renew(&self, state: &LeaseState, taken: BootInstant) {
        let every = self.ttl / 4;
        let mut pause = every.saturating_sub(taken.elapsed());
        while let Some(left) = state.renewal_timeout() {
            env::sleep(pause.min(left)).await;
            state.await_demand().await;
            let Some(left) = state.renewal_timeout() else { break };
            let requested = BootInstant::now();
            let renewal = self.send(self.claim.renew(), env::now() + left);
            pause = match env::timeout(left, renewal).await {
                Ok(Ok(ClaimResult::Held { .. })) => {
                    state.renewed(requested);
                    every.saturating_sub(requested.elapsed())
                }
                Ok(Ok(ClaimResult::Refused { .. })) => break,
                Ok(Err(_)) | Err(_) => RETRY_DELAY,
            };
        }
        tracing::warn!(lock = self.claim.name, "a lock was not renewed in time, and is lost");
    }

    async fn release(&self) {
        let deadline = env::now() + self.node.timeout(None).min(self.ttl);
        if let Err(e) = self.send(self.claim.release(), deadline).await {
            tracing::info!(lock = self.claim.name, error = %e, "cannot release a lock; it will expire");
        }
    }

    fn send(
        &self,
        action: Action,
        deadline: Instant,
    ) -> impl Future<Output = Result<ClaimResult>> + Send {
        boxed(async move {
            let command = Request::Command { action, caller: Caller::default(), deadline };
            let results = self.node.send(command).await?.into_outcome()?;
            let answer = results.last().and_then(|result| ClaimResult::of(&result.rows));
            answer.ok_or_else(|| {
                Error::new(ErrorCode::MalformedMessage, "the lock request returned no result")
            })
        })
    }
}
