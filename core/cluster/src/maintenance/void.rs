//! [`ApplyRecovery`]: voids a command that no node can apply, and moves leadership away from a
//! node that is halted or out of space.
//!
//! A node that has already applied a voided entry stops.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_transport::Lane;

use super::observer::Observer;
use crate::consensus::{Consensus, MemberEntry, codec};
use crate::peers::Peers;
use crate::proto;
use crate::proto::Method;
use crate::replica::Replica;
use crate::routing::deadline::remaining_ms;
use crate::routing::leader::Router;

/// How long a member may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// A member's apply progress.
pub(super) struct MemberProgress {
    node_id: String,
    applied_index: u64,
    halted_index: u64,
    damaged: bool,
}

impl MemberProgress {
    /// Whether the member has stopped applying at or before `index`.
    pub(super) fn cannot_apply(&self, index: u64) -> bool {
        self.damaged || (1..=index).contains(&self.halted_index)
    }
}

/// Voids or retries commands that block the apply thread, and resets the command clock.
pub struct ApplyRecovery {
    pub(super) consensus: Arc<Consensus>,
    pub(super) peers: Arc<Peers>,
    pub(super) router: Arc<Router>,
    pub(super) observer: Arc<Observer>,
    pub(super) replica: Arc<Replica>,
}

impl ApplyRecovery {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        router: &Arc<Router>,
        observer: &Arc<Observer>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            peers: peers.clone(),
            router: router.clone(),
            observer: observer.clone(),
            replica: replica.clone(),
        })
    }

    /// Asks the leader to void the commands at log index `index`; returns the index of the decision.
    pub async fn void_on_leader(&self, index: u64, force: bool, deadline: Instant) -> Result<u64> {
        let request = proto::VoidRequest { index, force, timeout_ms: remaining_ms(deadline) };
        let local = || self.handle_void(index, force);
        self.router
            .member_change(deadline, Method::VoidCommand, codec::encode(&request), local)
            .await
    }

    /// Voids the commands at log index `index` on this node, which must lead.
    ///
    /// # Errors
    /// `Config` (`CONFIG_VOID`) if a node is known to have applied them.
    pub(crate) async fn handle_void(&self, index: u64, force: bool) -> Result<u64> {
        // Confirm leadership even for a no-op. Use a read index, because a barrier entry would
        // queue behind the stuck command.
        let barrier = self.consensus.reads.read_index().await?;
        let database = self.consensus.database();
        if database.voided().contains(&index) {
            return Ok(barrier);
        }
        if index == 0 || index > barrier {
            return Err(refused(format!("there is no committed entry at log index {index}")));
        }
        if database.applied_index() >= index {
            let me = self.replica.node_id();
            return Err(refused(format!(
                "the leader, {me}, has applied the entry at log index {index}: there is nothing \
                 to void. On a member that cannot apply it, call retry_apply(), or remove the \
                 member and let it join again with an empty directory"
            )));
        }
        if self.consensus.control.commands_at(index)?.unwrap_or(0) == 0 {
            return Err(refused(format!("the entry at log index {index} holds no command")));
        }
        // A node that is out of space retries by itself, so it must hold the entry too.
        let running = database.health().get().full_at.or(self.consensus.apply.applying());
        if !force && running == Some(index) {
            return self.void_running(index).await.map_err(refused);
        }
        if !force {
            self.check_not_applied(index).await?;
        }
        self.consensus.control.void_command(index).await
    }

    async fn check_not_applied(&self, index: u64) -> Result<()> {
        let members = self.member_progress().await;
        if let Some(ahead) = members.iter().find(|m| m.applied_index >= index) {
            return Err(refused(format!(
                "{} has applied the entry at log index {index} and would differ from all others. \
                 Make it the leader (transfer_leadership), and let the members that cannot apply \
                 the entry join again with empty directories; or set force, and {} will repair \
                 itself and discard the write",
                ahead.node_id, ahead.node_id
            )));
        }
        let halted_here = self.consensus.database().halted().is_some_and(|h| h.index == index);
        if !halted_here && members.iter().all(|m| m.halted_index != index) {
            return Err(refused(format!(
                "no reachable member has halted before the entry at log index {index}: it may \
                 still be running. See status().halted"
            )));
        }
        Ok(())
    }

    /// What the other members that answer have applied.
    pub(super) async fn member_progress(&self) -> Vec<MemberProgress> {
        let others = self.consensus.membership.others();
        let asked = others.map(|m| async move {
            let pong = self.peers.ping_member(&m).await?;
            Some(MemberProgress {
                node_id: m.node_id,
                applied_index: pong.applied_index,
                halted_index: pong.halted_index,
                damaged: pong.damaged,
            })
        });
        futures_util::future::join_all(asked).await.into_iter().flatten().collect()
    }

    /// Retries the halted entry on this node.
    pub async fn retry_apply(&self, deadline: Instant) -> Result<()> {
        self.replica.check_running()?;
        if self.consensus.database().awaits_digest() {
            self.consensus.database().allow_unchecked(self.consensus.commit_index());
        }
        self.consensus.database().health().lift_unless_repairable();
        let Some(halted) = self.consensus.database().halted() else { return Ok(()) };
        env::timeout_at(deadline, self.consensus.apply.retry_apply()).await.unwrap_or_else(
            |_| {
                Err(Error::new(
                    ErrorKind::Timeout,
                    "TIMEOUT",
                    "deferred entries are still being applied: status() shows the progress",
                ))
            },
        )?;
        // Right after opening Raft may not have handed the entry over yet.
        self.replica.wait_applied(halted.index, deadline).await?;
        self.observer.observe();
        Ok(())
    }

    /// Hands the leadership to a voter that has applied what this node has not.
    pub(super) async fn transfer_if_halted(&self) {
        let Some(index) = self
            .consensus
            .database()
            .blocked_index()
            .filter(|_| self.consensus.leadership.is_leader())
        else {
            return;
        };
        let voters: Vec<_> = self.consensus.membership.voter_ids();
        let able = self
            .member_progress()
            .await
            .into_iter()
            .filter(|m| m.applied_index >= index && !m.damaged && voters.contains(&m.node_id))
            .max_by_key(|m| m.applied_index);
        if let Some(to) = able
            && let Err(e) = self.consensus.leadership.transfer_leadership(&to.node_id).await
        {
            tracing::debug!(error = %e, "the halted leader could not transfer leadership");
        }
    }

    /// Waits until the entry at `index`, which voids the entry at `voided`, is applied. A node that
    /// halted at `voided` resumes when it receives the decision.
    pub async fn wait_voided(&self, voided: u64, index: u64, deadline: Instant) -> Result<()> {
        self.replica.check_halted_before(voided)?;
        self.replica.reach_index(index, deadline).await?;
        self.observer.observe();
        Ok(())
    }

    /// Resets command time to the leader's clock.
    pub async fn reset_clock_on_leader(&self, deadline: Instant) -> Result<u64> {
        let request = proto::BarrierRequest { timeout_ms: remaining_ms(deadline) };
        let local = || self.consensus.control.reset_clock();
        self.router
            .member_change(deadline, Method::ResetClock, codec::encode(&request), local)
            .await
    }

    /// Voids the entry `index` that this leader is applying, unless another node may have applied
    /// it. Returns the index of the decision.
    ///
    /// # Errors
    /// The reason why it was not voided.
    pub(super) async fn void_running(&self, index: u64) -> Result<u64, String> {
        let others = self.check_voidable(index).await?;
        let hold = self.consensus.control.hold(index).ok_or("this node is no longer the leader")?;
        if !self.consensus.database().hold(hold) {
            return Err(format!("{} may have applied it", self.replica.node_id()));
        }
        let request = proto::HoldRequest { index, term: hold.term, after: hold.after };
        let asked = others.iter().map(|member| self.is_held_by(member, request));
        let held = futures_util::future::join_all(asked).await.into_iter().all(|held| held);
        // A member that joined meanwhile was not asked.
        let voids = held && self.consensus.control.is_unanswered(index);
        let decided = self.consensus.control.decide(hold, voids).await;
        match voids {
            true => decided.ok_or_else(|| {
                "the entry that voids the command has not been applied yet".to_owned()
            }),
            false => Err("a member may have applied it".to_owned()),
        }
    }

    /// The members that must agree. An unreachable member is exempt if its log ends before `index`.
    pub(super) async fn check_voidable(&self, index: u64) -> Result<Vec<MemberEntry>, String> {
        if !self.consensus.control.is_unanswered(index) {
            return Err("the membership has changed since it was written".to_owned());
        }
        let mut asked = Vec::new();
        for member in self.consensus.membership.members() {
            if member.node_id == self.replica.node_id() {
                continue;
            }
            let pong = self.peers.ping_member(&member).await;
            match pong {
                None if self.consensus.control.is_behind(&member.node_id, index) => {}
                None => return Err(format!("{} does not respond", member.node_id)),
                Some(pong) if pong.applied_index >= index => {
                    return Err(format!("{} has applied it", member.node_id));
                }
                Some(_) => asked.push(member),
            }
        }
        Ok(asked)
    }

    async fn is_held_by(&self, member: &MemberEntry, request: proto::HoldRequest) -> bool {
        let address = self.consensus.membership.address_of(member);
        let (method, body) = (Method::Hold as u32, codec::encode(&request));
        let id = Some(member.node_id.as_str());
        let answer = self
            .replica
            .client
            .call(&address, id, Lane::Control, method, body, REQUEST_TIMEOUT)
            .await;
        let answer = answer.ok().and_then(|body| codec::decode(body, "a hold response").ok());
        answer.is_some_and(|answer: proto::HoldResponse| answer.held)
    }
}

fn refused(reason: String) -> Error {
    Error::config("CONFIG_VOID", format!("the command was not voided: {reason}"))
}
