//! The task that requests a [`Lease`], renews it, sends its commands and releases it.
//!
//! One group of commands is in flight at a time. That keeps them in order across retries, and the
//! transactions that commit meanwhile share the next log entry.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, Result};
use tokio::sync::mpsc;

use super::group::GroupResults;
use super::leader::Request;
use super::lease::{LEASE_TIME, Lease, LeaseState, Outgoing, Pipeline, RENEW_INTERVAL};
use super::lock_queue::Waiter;
use super::reads::read_error;
use super::writes::Writes;
use crate::consensus::{MAX_BYTES, MAX_COMMANDS, codec};
use crate::proto;
use crate::proto::Method;
use crate::random::random_u64;

/// A lease that was unused for this long is released, together with its overlay.
const LINGER: Duration = Duration::from_millis(20);

/// A holder loses a recalled lease if it has sent nothing while the disk hung for this long.
const DISK_TIMEOUT: Duration = Duration::from_secs(3);

struct Keeper {
    writes: Arc<Writes>,
    lease: Arc<LeaseState>,
}

/// Requests a new lease.
pub(super) fn start(writes: &Arc<Writes>) -> Result<Lease> {
    let state = Arc::new(LeaseState { id: random_u64()?, ..LeaseState::default() });
    let (outbox, outgoing) = mpsc::unbounded_channel();
    let keeper = Keeper { writes: writes.clone(), lease: state.clone() };
    writes.replica.runtime.spawn(async move {
        tokio::select! {
            biased;
            () = keeper.send_all(outgoing) => {}
            _ = async { tokio::join!(keeper.keep(), keeper.retire_when_idle()) } => {}
        }
        keeper.release().await;
    });
    Ok(Lease { state, outbox })
}

impl Keeper {
    /// Sends commands until every [`Lease`] is dropped.
    async fn send_all(&self, mut outgoing: mpsc::UnboundedReceiver<Outgoing>) {
        let mut waiting = Vec::new();
        while outgoing.recv_many(&mut waiting, MAX_COMMANDS).await > 0 {
            while !waiting.is_empty() {
                let mut bytes = 0;
                let fitting = waiting.iter().take_while(|next| {
                    bytes += next.command.encoded_len();
                    bytes <= MAX_BYTES
                });
                let count = fitting.count().max(1);
                self.send(waiting.drain(..count).collect()).await;
            }
            self.lease.may_be_idle.notify_one();
        }
    }

    async fn send(&self, group: Vec<Outgoing>) {
        let mut limits = group[0].limits;
        let (mut commands, mut replies) = (Vec::new(), Vec::new());
        for outgoing in group {
            limits.deadline = limits.deadline.max(outgoing.limits.deadline);
            limits.long_running |= outgoing.limits.long_running;
            commands.push((outgoing.command, outgoing.id));
            replies.push(outgoing.reply);
        }
        let lease = self.lease.to_proto(self.writes.replica.node_id());
        let GroupResults { results, unacknowledged } =
            self.writes.send_group(commands, Some(lease), limits).await;
        self.lease.was_used.store(true, Ordering::Relaxed);
        let mut answers = Vec::with_capacity(replies.len());
        for (reply, result) in replies.into_iter().zip(results) {
            let index = result.map(|results| results.last().map_or(0, |result| result.index));
            self.lease.pipeline.send_modify(|pipeline| {
                pipeline.answered += 1;
                match index {
                    Ok(index) => pipeline.index = pipeline.index.max(index),
                    Err(_) => _ = pipeline.first_failure.get_or_insert(pipeline.answered),
                }
            });
            answers.push((reply, index));
        }
        let answer = || answers.into_iter().for_each(|(reply, index)| _ = reply.send(index));
        if unacknowledged == 0 || InjectedBug::CommitIgnoresReadLeases.is_active() {
            return answer();
        }
        // The next group and the release of the lock do not wait for the holders of read leases.
        let (writes, lease) = (self.writes.clone(), self.lease.clone());
        self.writes.replica.runtime.spawn(async move {
            let _waiter = Waiter::new(&lease.unacknowledged);
            writes.acknowledge_applied(unacknowledged).await;
            lease.was_used.store(true, Ordering::Relaxed);
            answer();
        });
    }

    /// Renews the lease, and gives it up if the holder may be waiting for a disk that hangs. The
    /// holder's thread cannot be interrupted then, and no timeout would end its transaction.
    async fn keep(&self) {
        tokio::select! {
            biased;
            () = self.renew() => {}
            () = self.disk_hangs() => {}
        }
        tracing::warn!("gave up the write lock, because this node's disk does not respond");
        self.lease.status.send_modify(|status| status.is_broken = true);
        self.release().await;
    }

    /// Returns when other nodes are waiting, the holder sends nothing, and the disk hangs.
    async fn disk_hangs(&self) {
        let (consensus, mut status) = (&self.writes.consensus, self.lease.status.subscribe());
        let mut active = (0, env::now());
        loop {
            _ = status.wait_for(|status| status.is_recalled).await;
            env::sleep(RENEW_INTERVAL).await;
            let Pipeline { sent, answered, .. } = *self.lease.pipeline.borrow();
            if sent != active.0 || answered != sent {
                active = (sent, env::now());
                continue;
            }
            let hung = consensus.disk_stall().current.unwrap_or_default();
            if hung.min(env::since(active.1)) >= DISK_TIMEOUT && status.borrow().is_recalled {
                return;
            }
            consensus.probe_disk();
        }
    }

    /// Keeps one renewal pending at the leader, whose answer also delivers the grant and recalls.
    async fn renew(&self) {
        let Writes { replica, router, arbiter, .. } = &*self.writes;
        let mut known = None;
        loop {
            let (sent, held) = (env::now(), arbiter.queue.state.lock().held);
            let request = proto::RenewRequest {
                lease: Some(self.lease.to_proto(replica.node_id())),
                known,
                held_ms: held.map_or(0, |(since, _)| env::since(since).as_millis() as u64),
            };
            let (body, local) = (codec::encode(&request), || arbiter.renew(request.clone()));
            // No deadline: a local call that is dropped would end the lease.
            match router.call_leader(sent + env::FOREVER, Method::RenewLease, body, local).await {
                Ok(state) => known = Some(state),
                Err(error) => {
                    self.failed(read_error(error));
                    env::sleep(RENEW_INTERVAL).await;
                    continue;
                }
            }
            let proto::LeaseState { index, recalled } = known.unwrap_or_default();
            if index > 0 {
                arbiter.queue.state.lock().granted = Arc::downgrade(&self.lease);
            }
            self.lease.status.send_modify(|status| {
                match status.grant {
                    Some((granted, _)) => status.is_broken |= index != granted,
                    None => status.grant = (index > 0).then(|| (index, env::now())),
                }
                (status.renewed, status.is_recalled) = (Some(sent), recalled);
            });
            self.lease.may_be_idle.notify_one();
        }
    }

    fn failed(&self, error: Error) {
        self.lease
            .status
            .send_modify(|status| (status.is_broken, status.error) = (true, Some(error)));
    }

    async fn retire_when_idle(&self) {
        let LeaseState { status, pipeline, was_used, unacknowledged, may_be_idle, .. } =
            &*self.lease;
        let mut tick = std::pin::pin!(env::sleep(LINGER));
        loop {
            let is_unused = tokio::select! {
                biased;
                () = &mut tick => {
                    tick.set(env::sleep(LINGER));
                    // A caller that has no answer yet cannot have begun its next transaction.
                    !was_used.swap(false, Ordering::Relaxed) && *unacknowledged.borrow() == 0
                }
                () = may_be_idle.notified() => false,
            };
            let is_recalled = status.borrow().is_recalled;
            let pipeline = *pipeline.borrow();
            if (is_unused || is_recalled) && pipeline.answered == pipeline.sent {
                self.writes.arbiter.queue.retire_if_idle(&self.lease);
            }
        }
    }

    /// If the request is lost, the lease expires.
    async fn release(&self) {
        let Writes { replica, router, arbiter, .. } = &*self.writes;
        {
            let granted = &mut arbiter.queue.state.lock().granted;
            if granted.as_ptr() == Arc::as_ptr(&self.lease) {
                *granted = Weak::new();
            }
        }
        drop(self.lease.overlay.lock().take());
        let body = codec::encode(&self.lease.to_proto(replica.node_id()));
        let request = Request::new(Method::ReleaseLease, body);
        let local = || async {
            arbiter.release(self.lease.id);
            Ok(Bytes::new())
        };
        _ = router.on_leader(false, env::now() + LEASE_TIME, request, local, Ok).await;
    }
}
