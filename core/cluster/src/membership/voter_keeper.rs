//! The leader's task that keeps the cluster's voters, where it is told to: it watches who answers, and carries
//! out one choice after the other. Each is made for one membership, and done only while there is no other.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;

use super::voter_choice::{Candidate, Choice, choose};
use crate::ClusterCore;
use crate::consensus::{CurrentMembership, LEADER_FORGOTTEN, MemberChange, MemberInfo};

/// How often the leader looks...
const LOOK: Duration = Duration::from_secs(1);
/// ...and how often at least is looked whether that is needed, where nothing says that it has changed.
const REST: Duration = Duration::from_secs(60);
/// A learner that lacks more entries of the log than this is not given a vote.
const CLOSE: u64 = 64;

/// Since when each member answers, or does not. A new leader begins to count anew.
#[derive(Default)]
struct Watch(HashMap<String, (bool, Instant)>);

impl Watch {
    fn see(&mut self, node_id: &str, answers: bool) -> Duration {
        let now = env::now();
        let seen = self.0.entry(node_id.to_owned()).or_insert((answers, now));
        if seen.0 != answers {
            *seen = (answers, now);
        }
        now - seen.1
    }
}

impl ClusterCore {
    async fn keep_voters_once(&self, policy: &VoterPolicy, watch: &mut Watch) -> Result<()> {
        let seen = self.consensus.current_membership().await?;
        let candidates = self.candidates_for_votes(&seen, watch);
        let Some(choice) = choose(&candidates, policy) else { return Ok(()) };
        if let Choice::Replace { voter, .. } | Choice::Demote(voter) = &choice
            && voter == self.node_id()
        {
            // The next leader decides it again.
            self.consensus.hand_over().await;
            return Ok(());
        }
        let changes = changes(&seen, &choice);
        if let Some(index) = self.consensus.change_members(&seen, changes).await? {
            tracing::info!(?choice, index, "the cluster keeps its voters");
        }
        Ok(())
    }

    fn candidates_for_votes(&self, seen: &CurrentMembership, watch: &mut Watch) -> Vec<Candidate> {
        let followers: HashMap<_, _> =
            self.consensus.followers().into_iter().map(|f| (f.node_id.clone(), f)).collect();
        let members = seen.members();
        watch.0.retain(|id, _| members.iter().any(|m| m.node_id == *id));
        let candidate = |m: crate::consensus::MemberEntry| {
            let leads = m.node_id == self.node_id();
            let follower = followers.get(&m.node_id);
            let silence = follower.and_then(|f| f.silence);
            let answers = leads || silence.is_some_and(|silence| silence < LEADER_FORGOTTEN);
            Candidate {
                votes: m.role == Role::Voter,
                leads,
                may_vote: m.info.wanted == Role::Voter,
                failure_domain: m.info.failure_domain,
                stands_in_for: m.info.stands_in_for,
                answers,
                since: watch.see(&m.node_id, answers),
                caught_up: leads || follower.and_then(|f| f.lag).is_some_and(|lag| lag <= CLOSE),
                node_id: m.node_id,
            }
        };
        members.into_iter().map(candidate).collect()
    }
}

fn changes(seen: &CurrentMembership, choice: &Choice) -> Vec<MemberChange> {
    let sits = |id: &String, seat: Option<String>| {
        let info = seen.find(id).map(|m| m.info).unwrap_or_default();
        MemberChange::Set(id.clone(), MemberInfo { joining: false, stands_in_for: seat, ..info })
    };
    match choice {
        Choice::Promote(id) => vec![sits(id, None), MemberChange::Promote(id.clone())],
        Choice::Demote(id) => vec![sits(id, None), MemberChange::Demote(id.clone())],
        Choice::Replace { voter, by, seat } => vec![
            sits(voter, None),
            sits(by, seat.clone()),
            MemberChange::Promote(by.clone()),
            MemberChange::Demote(voter.clone()),
        ],
        Choice::Remove(id) => vec![MemberChange::Remove(id.clone())],
    }
}

/// Starts the task of one node; it ends with it.
pub fn start(core: &Arc<ClusterCore>) {
    let weak: Weak<ClusterCore> = Arc::downgrade(core);
    env::spawn(async move {
        let mut watch = Watch::default();
        while let Some(core) = weak.upgrade().filter(|core| core.stopped().is_none()) {
            // Before it is looked: nothing may change in between.
            let mut news = core.consensus.watch_leader();
            let Some(policy) = core.consensus.voter_policy().filter(|_| core.leads()) else {
                watch.0.clear();
                drop(core);
                news.changed(env::now() + REST).await;
                continue;
            };
            if let Err(e) = core.keep_voters_once(&policy, &mut watch).await {
                tracing::debug!(error = %e, "the voters are left as they are for now");
            }
            drop(core);
            env::sleep(LOOK).await;
        }
    });
}
