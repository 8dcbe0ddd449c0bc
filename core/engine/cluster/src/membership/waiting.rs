//! Promotes the members that wait for their vote.
//!
//! Two voters tolerate no failure, and stop if either one fails. So the second member to join stays
//! a learner, and is promoted in one change with the third. The wait is recorded in the membership,
//! and therefore continues after restarts and under another leader.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::role::Role;

use super::service::{MembershipService, has_voter_slot};
use quorumlite_consensus::{CurrentMembership, MemberChange, MemberEntry};

/// How long one attempt waits for reachable members to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// How many members the next promotion includes.
fn group_size(seen: &CurrentMembership) -> usize {
    if seen.voters() == 1 { 2 } else { 1 }
}

/// The waiting members, or none if they could not be promoted even with all of them caught up.
pub(super) fn candidates(seen: &CurrentMembership) -> Vec<MemberEntry> {
    let mut waiting = seen.members();
    // A policy also promotes the members that it has demoted.
    let needs_any = seen.voters() == 1 && seen.voter_policy().is_some();
    let is_spare = |m: &MemberEntry| m.info.wanted == Role::Voter && !m.info.joining;
    waiting.retain(|m| m.role == Role::Learner && (m.info.awaits_vote || needs_any && is_spare(m)));
    if has_voter_slot(seen) && waiting.len() >= group_size(seen) { waiting } else { Vec::new() }
}

impl MembershipService {
    /// Promotes waiting members if enough of them have caught up. Leader only.
    pub(super) async fn promote_waiting(&self) -> Result<()> {
        let membership = &self.consensus.membership;
        let seen = &membership.current_membership().await?;
        let pings = candidates(seen)
            .into_iter()
            .map(|m| async move { self.peers.is_reachable(&m).await.then_some(m) });
        let reachable: Vec<_> = join_all(pings).await.into_iter().flatten().collect();
        if reachable.len() < group_size(seen) {
            return Ok(());
        }
        // Only a member that stores a new entry has shown that its disk works now.
        let index = self.consensus.log_barrier().await?;
        let stored = reachable.into_iter().map(|m| async move {
            membership.wait_until_stored(seen, &m.node_id, index).await.map(|()| m)
        });
        let first = stored.collect::<FuturesUnordered<_>>().take(group_size(seen));
        let Ok(ready) = env::timeout(CATCH_UP_TIMEOUT, first.collect::<Vec<_>>()).await else {
            return Ok(());
        };
        self.consensus.leadership.check_leader()?;
        let mut changes = Vec::new();
        for member in ready {
            let MemberEntry { node_id, info, .. } = member?;
            changes.push(MemberChange::Set(node_id.clone(), info.settled()));
            changes.push(MemberChange::Promote(node_id));
        }
        membership.change_members(seen, changes).await.map(drop)
    }
}
