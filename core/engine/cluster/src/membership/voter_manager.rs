//! Automatic voter management: the leader tracks which members respond and applies one [`Choice`]
//! at a time, provided that the membership has not changed meanwhile. It also promotes
//! [`waiting`] members, which needs no policy.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;

use super::service::MembershipService;
use super::voter_choice::{Candidate, Choice, choose};
use super::waiting;
use quorumlite_consensus::{Consensus, CurrentMembership, MemberChange, MemberInfo};

/// How often the leader evaluates the voters.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a change of leader or policy.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// A learner that lacks more entries of the log than this is not given a vote.
const MAX_PROMOTION_LAG: u64 = 64;

/// When each member's reachability last changed. A new leader starts afresh.
#[derive(Default)]
struct Liveness(HashMap<String, (bool, Instant)>);

impl Liveness {
    fn see(&mut self, node_id: &str, reachable: bool) -> Duration {
        let now = env::now();
        let seen = self.0.entry(node_id.to_owned()).or_insert((reachable, now));
        if seen.0 != reachable {
            *seen = (reachable, now);
        }
        now - seen.1
    }
}

async fn keep_voters_once(
    consensus: &Consensus,
    policy: &VoterPolicy,
    liveness: &mut Liveness,
) -> Result<()> {
    let seen = consensus.membership.current_membership().await?;
    let candidates = candidates_for_votes(consensus, &seen, liveness);
    let Some(choice) = choose(&candidates, policy) else { return Ok(()) };
    if let Choice::Replace { voter, .. } | Choice::Demote(voter) = &choice
        && voter == consensus.node_id()
    {
        // The next leader decides it again.
        consensus.leadership.step_down().await;
        return Ok(());
    }
    let changes = changes(&seen, &choice);
    if let Some(index) = consensus.membership.change_members(&seen, changes).await? {
        tracing::info!(?choice, index, "the voters were adjusted");
    }
    Ok(())
}

fn candidates_for_votes(
    consensus: &Consensus,
    seen: &CurrentMembership,
    liveness: &mut Liveness,
) -> Vec<Candidate> {
    let followers: HashMap<_, _> =
        consensus.leadership.followers().into_iter().map(|f| (f.node_id.clone(), f)).collect();
    let members = seen.members();
    liveness.0.retain(|id, _| members.iter().any(|m| m.node_id == *id));
    let candidate = |m: quorumlite_consensus::MemberEntry| {
        let leads = m.node_id == consensus.node_id();
        let follower = followers.get(&m.node_id);
        let since_contact = follower.and_then(|f| f.since_contact);
        let reachable = leads
            || since_contact.is_some_and(|silence| silence < consensus.timing().leader_timeout());
        Candidate {
            votes: m.role == Role::Voter,
            leads,
            may_vote: m.info.wanted == Role::Voter,
            failure_domain: m.info.failure_domain,
            substitute_for: m.info.substitute_for,
            reachable,
            since: liveness.see(&m.node_id, reachable),
            caught_up: leads
                || follower.and_then(|f| f.lag).is_some_and(|lag| lag <= MAX_PROMOTION_LAG),
            node_id: m.node_id,
        }
    };
    members.into_iter().map(candidate).collect()
}

fn changes(seen: &CurrentMembership, choice: &Choice) -> Vec<MemberChange> {
    let set_substitute = |id: &String, replaces: Option<String>| {
        let info = seen.find(id).map(|m| m.info).unwrap_or_default();
        MemberChange::Set(id.clone(), MemberInfo { substitute_for: replaces, ..info.settled() })
    };
    match choice {
        Choice::Promote(id) => vec![set_substitute(id, None), MemberChange::Promote(id.clone())],
        Choice::Demote(id) => vec![set_substitute(id, None), MemberChange::Demote(id.clone())],
        Choice::Replace { voter, by, replaces } => vec![
            set_substitute(voter, None),
            set_substitute(by, replaces.clone()),
            MemberChange::Promote(by.clone()),
            MemberChange::Demote(voter.clone()),
        ],
        Choice::Remove(id) => vec![MemberChange::Remove(id.clone())],
    }
}

/// Makes the changes that are due. Returns false if none can become due before the leader or the
/// membership changes.
async fn manage(service: &MembershipService, liveness: &mut Liveness) -> Result<bool> {
    let consensus = &service.consensus;
    if !consensus.leadership.is_leader() {
        return Ok(false);
    }
    let seen = consensus.membership.current_membership().await?;
    service.promote_waiting().await?;
    let Some(policy) = seen.voter_policy() else {
        liveness.0.clear();
        return Ok(!waiting::candidates(&seen).is_empty());
    };
    keep_voters_once(consensus, &policy, liveness).await.map(|()| true)
}

/// Manages the voters until the node stops.
pub(crate) fn start(service: &Arc<MembershipService>) {
    let weak = Arc::downgrade(service);
    env::spawn(async move {
        let mut liveness = Liveness::default();
        while let Some(service) = weak.upgrade()
            && service.replica.stopped().is_none()
        {
            // Subscribe first, so that no change is missed.
            let mut leader_watch = service.consensus.leadership.watch_leader();
            let polls = manage(&service, &mut liveness).await.unwrap_or_else(|e| {
                tracing::debug!(error = %e, "the voters could not be adjusted");
                true
            });
            drop(service);
            if polls {
                env::sleep(POLL_INTERVAL).await;
            } else {
                liveness.0.clear();
                leader_watch.changed(env::now() + IDLE_INTERVAL).await;
            }
        }
    });
}
