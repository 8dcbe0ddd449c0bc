//! The node's side of [`fences::report`](crate::tool::fences::report).

use quorumlite_base::error::Result;
use quorumlite_cluster::Activity;
use quorumlite_system::leases::{ACTIVE_LOCK, FENCED_LOCKS};

use crate::ipc::protocol::{SupervisorReport, SupervisorView};
use crate::local::LocalNode;

/// A lock with this prefix and a member's ID asks for the application to run on that member.
pub(crate) const MOVE_PREFIX: &str = "_quorumlite_move ";

impl LocalNode {
    pub(crate) fn answer_supervisor(&self, report: SupervisorReport) -> Result<SupervisorView> {
        let core = self.core()?;
        if report.is_present {
            let unlocked =
                if report.runs_unfenced { Activity::Unfenced } else { Activity::Standby };
            core.peers.supervisors.report(report.fence.map_or(unlocked, Activity::Fenced));
        }
        let locks = core.consensus.system_database().leases();
        let mut claims = FENCED_LOCKS.iter().flat_map(|name| locks.claims(name));
        let moves = locks.claims(MOVE_PREFIX);
        let mut active = locks.claims(ACTIVE_LOCK).into_iter();
        let own = active.find(|claim| claim.node_id == core.replica.node_id());
        Ok(SupervisorView {
            active_fence: own.map(|claim| claim.holder),
            is_replaced: report
                .fence
                .is_some_and(|fence| claims.all(|claim| claim.holder != fence)),
            move_target: moves.first().map(|claim| claim.name[MOVE_PREFIX.len()..].to_owned()),
            is_founder: core.is_founder(),
            has_lost_commit: report
                .fence
                .is_some_and(|fence| core.databases.has_lost_commit(fence)),
        })
    }
}
