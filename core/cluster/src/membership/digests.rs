//! Exchanges result digests, so that a replica without the active engine can check its results
//! before it commits them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::role::Role;
use quorumlite_sqlite::DigestSource;
use quorumlite_transport::Lane;
use tracing::Instrument;

use crate::consensus::{MemberEntry, codec};
use crate::peers::Peers;
use crate::proto;
use crate::proto::Method;
use crate::routing::deadline::deadline;

/// The most digests in one response.
const MAX_DIGESTS: usize = 1024;
/// The timeout of a request, in addition to its wait.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member waits for the requested entry.
const POLL_WAIT: Duration = Duration::from_millis(250);
/// The delay after a round without a digest.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A warning is logged after every so many such rounds.
const ROUNDS_PER_WARNING: u32 = 30;

/// Starts the task that serves the writer's requests, until consensus shuts down.
pub(crate) fn start(peers: &Arc<Peers>) {
    let reference = peers.replica.consensus.database().reference();
    reference.send_modify(|reference| reference.source = DigestSource::Running);
    let (weak, mut reference) = (Arc::downgrade(peers), reference.subscribe());
    let task = async move {
        let mut failed = 0_u32;
        loop {
            let request =
                reference.wait_for(|r| r.wanted != 0 || r.source != DigestSource::Running);
            let request = request.await.map(|r| (r.source, r.wanted));
            let Ok((DigestSource::Running, index)) = request else { return };
            let Some(peers) = weak.upgrade() else { return };
            if peers.fetch_digests(index).await {
                failed = 0;
                continue;
            }
            drop(peers);
            failed += 1;
            if failed.is_multiple_of(ROUNDS_PER_WARNING) {
                tracing::warn!(
                    index,
                    "no member has confirmed the results of this entry: start the missing voters, \
                     or call retry_apply on the leader if they are lost"
                );
            }
            env::sleep(RETRY_INTERVAL).await;
        }
    };
    env::spawn(task.instrument(tracing::info_span!("cluster", node = peers.replica.node_id())));
}

impl Peers {
    /// A member's digests from entry `first` on; empty if it does not apply that entry within
    /// `wait`. `None` if the member is unreachable or quarantined.
    pub(crate) async fn digests(
        &self,
        member: &MemberEntry,
        first: u64,
        wait: Duration,
    ) -> Option<proto::DigestResponse> {
        let address = self.replica.consensus.membership.address_of(member);
        let body = codec::encode(&proto::DigestRequest { first, wait_ms: wait.as_millis() as u64 });
        let (id, method) = (Some(member.node_id.as_str()), Method::Digests as u32);
        let timeout = wait + REQUEST_TIMEOUT;
        let call = self.replica.client.call(&address, id, Lane::Control, method, body, timeout);
        codec::decode(call.await.ok()?, "a list of digests").ok()
    }

    pub(crate) async fn handle_digests(&self, body: Bytes) -> Result<Bytes> {
        let request: proto::DigestRequest = codec::decode(body, "a request for digests")?;
        let database = self.replica.consensus.database();
        // Abandoned polls of a lagging member must not fill the lane that heartbeats use.
        if database.applied_index() < request.first
            && let Ok(_permit) = self.digest_polls.try_acquire()
        {
            _ = self.replica.reach_index(request.first, deadline(request.wait_ms)).await;
        }
        database.health().check_sound()?;
        let applied = database.applied();
        let (first, mut digests) = database.digests_from(request.first, MAX_DIGESTS);
        digests.truncate((applied.index() + 1).saturating_sub(first) as usize);
        let voided = applied.voided.into_iter().filter(|index| *index >= first).collect();
        Ok(codec::encode(&proto::DigestResponse { first, digests, voided }))
    }

    /// Asks all members for the digest of entry `index`. Returns whether the writer can continue.
    async fn fetch_digests(&self, index: u64) -> bool {
        let consensus = &self.replica.consensus;
        let database = consensus.database();
        let supply = |digests: Vec<u64>| {
            database.reference().send_modify(|reference| {
                reference.supplied.extend((index..).zip(digests));
                reference.wanted = 0;
            });
        };
        if database.applied_index() >= index {
            // An image contained the entry.
            supply(Vec::new());
            return true;
        }
        let others = consensus.membership.others();
        let mut answers: FuturesUnordered<_> =
            others.map(|m| async move { self.digests(&m, index, POLL_WAIT).await }).collect();
        let mut is_forgotten = false;
        while let Some(answer) = answers.next().await {
            let Some(answer) = answer else { continue };
            if answer.first == index && !answer.digests.is_empty() {
                database.hint_voided(answer.voided);
                supply(answer.digests);
                return true;
            }
            is_forgotten |= answer.first > index;
        }
        let committed = consensus.commit_index().max(index);
        if is_forgotten && database.applied_index() < index {
            database.health().update(|condition| condition.skips_backlog = true);
        } else if self.defines_results(index).await {
            tracing::info!(
                index,
                "no voter runs the active SQLite engine: applying entries without verifying their \
                 results"
            );
            database.allow_unchecked(committed);
            return true;
        }
        false
    }

    /// Whether this node leads, and no voter has computed the results of entry `index` or ever
    /// will. A silent voter may have acknowledged them.
    async fn defines_results(&self, index: u64) -> bool {
        let consensus = &self.replica.consensus;
        let Some(active) = consensus.database().applied().engine else { return false };
        if !consensus.leadership.is_leader() {
            return false;
        }
        let waits_too = |p: proto::PingResponse| p.engine != active.id && p.applied_index < index;
        self.ping_voters().await.into_iter().all(|pong| pong.is_some_and(waits_too))
    }

    /// The answer of each other voter.
    pub(crate) async fn ping_voters(&self) -> Vec<Option<proto::PingResponse>> {
        let voters = self.replica.consensus.membership.others().filter(|m| m.role == Role::Voter);
        join_all(voters.map(|m| async move { self.ping_member(&m).await })).await
    }
}
