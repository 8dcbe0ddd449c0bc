//! The task that acquires, renews and releases one lock. It releases the lock even if the caller
//! has stopped waiting.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_cluster::ClusterCore;
use quorumlite_sqlite::leases::{Answer, Claim};
use tokio::sync::oneshot;

use super::held::{Lock, Moment, Tenure};
use crate::local::LocalNode;

/// Before a renewal that failed is asked for again.
const PAUSE: Duration = Duration::from_millis(50);

/// What came of asking once.
pub(super) enum Taken {
    Yes(Lock),
    /// Somebody else has it for so long, unless that is renewed.
    No {
        left: Duration,
    },
}

/// Asks for the lock once.
pub(super) async fn take(node: &LocalNode, claim: Claim, deadline: Instant) -> Result<Taken> {
    // Closing waits for the release as for any write.
    let under_way = node.writes().token();
    let ttl = Duration::from_micros(claim.ttl_us.cast_unsigned());
    let keeper = Keeper { core: node.core()?.clone(), node: node.clone(), claim, ttl };
    let (tell, told) = oneshot::channel();
    node.runtime().spawn(async move {
        keeper.run(deadline, tell).await;
        drop(under_way);
    });
    told.await.unwrap_or_else(|_| Err(Error::closed()))
}

struct Keeper {
    node: LocalNode,
    /// Still there while the handle closes.
    core: Arc<ClusterCore>,
    claim: Claim,
    ttl: Duration,
}

impl Keeper {
    async fn run(self, deadline: Instant, tell: oneshot::Sender<Result<Taken>>) {
        let mut may_hold = false;
        let (token, asked, tenure) = loop {
            let asked = Moment::now();
            let error = match self.send(self.claim.take(), deadline).await {
                Ok(Answer::Refused { left_us }) => {
                    let left = Duration::from_micros(left_us.cast_unsigned());
                    return drop(tell.send(Ok(Taken::No { left })));
                }
                Ok(Answer::Held { token }) if asked.elapsed() < self.ttl / 2 => {
                    break (token, asked, Arc::new(Tenure::new(asked, self.ttl)));
                }
                // Too little of it is left for a renewal. Taking it again is one.
                Ok(Answer::Held { .. }) => {
                    may_hold = true;
                    if env::now() < deadline && !tell.is_closed() {
                        continue;
                    }
                    let message = "the cluster takes more than half of the ttl to answer: choose a longer one";
                    Error::new(ErrorKind::Timeout, "TIMEOUT", message)
                }
                Err(error) => error,
            };
            may_hold |= error.effect() == Effect::Unknown || error.kind() == ErrorKind::Timeout;
            drop(tell.send(Err(error)));
            if may_hold {
                self.release().await;
            }
            return;
        };
        // Also where the task is dropped, with its runtime.
        let _ends = (tenure.over.clone().drop_guard(), tenure.released.clone().drop_guard());
        let lock = Lock { name: self.claim.name.clone(), token, tenure: tenure.clone() };
        // Where nobody takes it, it is dropped, and so given up.
        drop(tell.send(Ok(Taken::Yes(lock))));
        let kept = async {
            tenure.over.run_until_cancelled(self.renew(&tenure, asked)).await;
            tenure.over.cancel();
            // One that is lost is not released under its holder, who has the rest of the ttl to stop.
            tenure.given_up.cancelled().await;
            Ok(())
        };
        _ = self.node.closing().unless(kept).await;
        tenure.over.cancel();
        self.release().await;
    }

    /// Returns when the lock is lost.
    async fn renew(&self, tenure: &Tenure, taken: Moment) {
        let every = self.ttl / 4;
        let mut pause = every.saturating_sub(taken.elapsed());
        while let Some(left) = tenure.left() {
            env::sleep(pause.min(left)).await;
            let Some(left) = tenure.left() else { break };
            let asked = Moment::now();
            let renewal = self.send(self.claim.renew(), env::now() + left);
            pause = match env::timeout(left, renewal).await {
                Ok(Ok(Answer::Held { .. })) => {
                    tenure.renewed(asked);
                    every.saturating_sub(asked.elapsed())
                }
                Ok(Ok(Answer::Refused { .. })) => break,
                Ok(Err(_)) | Err(_) => PAUSE,
            };
        }
        tracing::warn!(lock = self.claim.name, "a lock was not renewed in time, and is lost");
    }

    async fn release(&self) {
        let deadline = env::now() + self.node.timeout(None).min(self.ttl);
        if let Err(e) = self.send(self.claim.release(), deadline).await {
            tracing::info!(lock = self.claim.name, error = %e, "a lock is left to run out");
        }
    }

    fn send(
        &self,
        statement: Statement,
        deadline: Instant,
    ) -> impl Future<Output = Result<Answer>> + Send {
        boxed(async move {
            let results = self.core.writes.execute(&[statement].into(), None, deadline).await?;
            let answer = results.last().and_then(|result| {
                self.node.advance_to(result.index);
                Answer::of(&result.rows)
            });
            answer.ok_or_else(|| {
                Error::new(ErrorKind::Corruption, "MALFORMED_MESSAGE", "a lock without an answer")
            })
        })
    }
}
