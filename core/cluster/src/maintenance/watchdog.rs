//! The apply watchdog: voids a command on all nodes when it has run for far longer than a write
//! may.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_sqlite::CommandTimer;
use quorumlite_transport::Lane;
use tracing::Instrument;

use crate::ClusterCore;
use crate::consensus::{MemberEntry, codec};
use crate::proto::{self, Method};

/// The interval of checks while entries are being applied.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum attempts to void one entry. Each adds an entry that queues behind it.
const ATTEMPTS: u32 = 3;

/// What has been tried.
#[derive(Default)]
struct Attempts {
    index: u64,
    count: u32,
}

impl ClusterCore {
    /// Makes one attempt to void the long-running entry `index`.
    async fn try_void_running(&self, index: u64, attempts: &mut Attempts) {
        if attempts.index != index {
            *attempts = Attempts { index, count: 0 };
        }
        if !self.is_leader() || attempts.count == ATTEMPTS {
            return;
        }
        // Check first, because releasing a hold costs an entry.
        if let Err(why) = self.check_voidable(index).await {
            tracing::warn!(index, "a command blocks this node and cannot be voided: {why}");
            return;
        }
        attempts.count += 1;
        match self.void_running(index).await {
            Ok(at) => {
                tracing::warn!(index, at, "a command that blocked the cluster was voided")
            }
            Err(why) => {
                tracing::warn!(index, "a command that blocks the cluster keeps running: {why}")
            }
        }
    }

    /// Voids the entry `index` that this leader is applying, unless another node may have applied
    /// it. Returns the index of the decision.
    ///
    /// # Errors
    /// The reason why it was not voided.
    pub(super) async fn void_running(&self, index: u64) -> Result<u64, String> {
        let others = self.check_voidable(index).await?;
        let hold = self.consensus.hold(index).ok_or("this node does not lead any more")?;
        if !self.consensus.database().hold(hold) {
            return Err(format!("{} may have applied it", self.node_id()));
        }
        let request = proto::HoldRequest { index, term: hold.term, after: hold.after };
        let asked = others.iter().map(|member| self.is_held_by(member, request));
        let held = futures_util::future::join_all(asked).await.into_iter().all(|held| held);
        // A member that joined meanwhile was not asked.
        let voids = held && self.consensus.is_unanswered(index);
        let decided = self.consensus.decide(hold, voids).await;
        match voids {
            true => decided.ok_or_else(|| "the decision is not applied yet".to_owned()),
            false => Err("a member may have applied it".to_owned()),
        }
    }

    /// The members that must agree. An unreachable member is exempt if its log ends before `index`.
    async fn check_voidable(&self, index: u64) -> Result<Vec<MemberEntry>, String> {
        if !self.consensus.is_unanswered(index) {
            return Err("the membership has changed since it was written".to_owned());
        }
        let mut asked = Vec::new();
        for member in self.consensus.members() {
            if member.node_id == self.node_id() {
                continue;
            }
            let pong = self.ping(&self.consensus.address_of(&member), &member.node_id).await;
            match pong {
                None if self.consensus.is_behind(&member.node_id, index) => {}
                None => return Err(format!("{} does not answer", member.node_id)),
                Some(pong) if pong.applied_index >= index => {
                    return Err(format!("{} has applied it", member.node_id));
                }
                Some(_) => asked.push(member),
            }
        }
        Ok(asked)
    }

    async fn is_held_by(&self, member: &MemberEntry, request: proto::HoldRequest) -> bool {
        let address = self.consensus.address_of(member);
        let (method, body) = (Method::Hold as u32, codec::encode(&request));
        let id = Some(member.node_id.as_str());
        let answer =
            self.client.call(&address, id, Lane::Control, method, body, REQUEST_TIMEOUT).await;
        let answer = answer.ok().and_then(|body| codec::decode(body, "the answer to a hold").ok());
        answer.is_some_and(|answer: proto::HoldResponse| answer.held)
    }
}

/// Runs the watchdog until the node stops. `bound` overrides the time limit derived from a
/// command's budget.
pub fn start(core: &Arc<ClusterCore>, bound: Option<Duration>) {
    let weak: Weak<ClusterCore> = Arc::downgrade(core);
    let mut queued_index = core.consensus.queued_index();
    let task = async move {
        let (mut seen, mut attempts) = (CommandTimer::default(), Attempts::default());
        while let Some(core) = weak.upgrade().filter(|core| core.stopped().is_none()) {
            let database = core.consensus.database();
            database.watchdog().repeat_interrupt();
            let pace = database.monitor().upgrade();
            if let Some(index) = pace.and_then(|pace| pace.runaway(&mut seen, bound)) {
                core.try_void_running(index, &mut attempts).await;
            }
            core.transfer_if_halted().await;
            let nothing_waits = database.applied_index() >= *queued_index.borrow_and_update();
            drop(core);
            if nothing_waits && queued_index.changed().await.is_err() {
                return;
            }
            env::sleep(POLL_INTERVAL).await;
        }
    };
    env::spawn(task.in_current_span());
}
