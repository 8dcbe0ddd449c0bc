//! Chooses the next change of voters, as a pure function.
//!
//! After each change the reachable voters are still a majority. The changes terminate, because each
//! improves one of these, in order: the number of voters, the number of failed voters, their spread
//! over failure domains, the number of substitutes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumlite_base::voter_policy::VoterPolicy;

/// A member as the leader sees it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Candidate {
    pub(super) node_id: String,
    pub(super) votes: bool,
    /// Whether it is the leader itself.
    pub(super) leads: bool,
    /// Whether it may be promoted.
    pub(super) may_vote: bool,
    /// An empty label is its own domain.
    pub(super) failure_domain: String,
    /// The failed voter that it replaces.
    pub(super) substitute_for: Option<String>,
    /// Whether it answers.
    pub(super) reachable: bool,
    /// The time since its reachability last changed.
    pub(super) since: Duration,
    /// Whether it is close to the end of the log.
    pub(super) caught_up: bool,
}

/// What to change.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Choice {
    /// Promotes a learner.
    Promote(String),
    /// Demotes a voter.
    Demote(String),
    /// Swaps a voter and a learner. `replaces` is the member that the new voter substitutes for.
    Replace { voter: String, by: String, replaces: Option<String> },
    /// Removes a member that has long been unreachable.
    Remove(String),
}

impl Candidate {
    /// Whether it can be given a vote now.
    fn is_ready(&self, policy: &VoterPolicy) -> bool {
        !self.votes
            && self.may_vote
            && self.reachable
            && self.caught_up
            && self.since >= policy.replace_after
    }

    fn is_down(&self, at_least: Duration) -> bool {
        !self.reachable && self.since >= at_least
    }
}

/// The next change, if one is due.
pub(super) fn choose(members: &[Candidate], policy: &VoterPolicy) -> Option<Choice> {
    let voters: Vec<_> = members.iter().filter(|m| m.votes).collect();
    // A change has to be acknowledged by a majority of those that vote before it, too.
    if !is_quorum(&voters) {
        return None;
    }
    let wanted = policy.voters as usize;
    let choices = [
        (voters.len() > wanted).then(|| demote_surplus(&voters)).flatten(),
        replace_failed(members, &voters, policy),
        (voters.len() < wanted).then(|| promote_missing(members, &voters, policy)).flatten(),
        // The only voter has nobody to hand over to.
        (voters.len() > 1).then(|| reinstate(members, &voters, policy)).flatten(),
        spread(members, &voters, policy),
        remove_failed(members, policy),
    ];
    // Enforce the invariant in one place, although each rule already respects it.
    choices.into_iter().flatten().find(|choice| is_quorum(&after(members, choice)))
}

fn is_quorum(voters: &[&Candidate]) -> bool {
    voters.iter().filter(|m| m.reachable).count() > voters.len() / 2
}

/// The voters that there are once a choice is executed.
fn after<'a>(members: &'a [Candidate], choice: &Choice) -> Vec<&'a Candidate> {
    let votes = |m: &&Candidate| match choice {
        Choice::Promote(id) => m.votes || m.node_id == *id,
        Choice::Demote(id) | Choice::Remove(id) => m.votes && m.node_id != *id,
        Choice::Replace { voter, by, .. } => m.votes && m.node_id != *voter || m.node_id == *by,
    };
    members.iter().filter(votes).collect()
}

/// How unevenly the voters are spread over failure domains: the sum of the squares.
fn imbalance(voters: &[&Candidate]) -> usize {
    let mut domains = BTreeMap::<_, usize>::new();
    for m in voters {
        // A member without a label is its own domain.
        let alone = if m.failure_domain.is_empty() { m.node_id.as_str() } else { "" };
        *domains.entry((m.failure_domain.as_str(), alone)).or_default() += 1;
    }
    domains.values().map(|count| count * count).sum()
}

/// The best of `choices`: it leaves the voters spread best, and among equals comes first.
fn best(members: &[Candidate], choices: impl Iterator<Item = Choice>) -> Option<Choice> {
    choices.min_by_key(|choice| imbalance(&after(members, choice)))
}

fn demote_surplus(voters: &[&Candidate]) -> Option<Choice> {
    let others = voters.iter().filter(|m| !m.leads);
    let without = |gone: &str| {
        let left: Vec<_> = voters.iter().copied().filter(|m| m.node_id != gone).collect();
        imbalance(&left)
    };
    let least =
        others.min_by_key(|m| (m.reachable, m.substitute_for.is_none(), without(&m.node_id)));
    least.map(|m| Choice::Demote(m.node_id.clone()))
}

fn promote_missing(
    members: &[Candidate],
    voters: &[&Candidate],
    policy: &VoterPolicy,
) -> Option<Choice> {
    let ready = members.iter().filter(|m| m.is_ready(policy));
    // `promote_waiting` adds the second and third voters in one change.
    if voters.len() == 1 {
        return None;
    }
    best(members, ready.map(|m| Choice::Promote(m.node_id.clone())))
}

fn replace_failed(
    members: &[Candidate],
    voters: &[&Candidate],
    policy: &VoterPolicy,
) -> Option<Choice> {
    let away = voters.iter().find(|m| m.is_down(policy.replace_after))?;
    let replaces = away.substitute_for.as_ref().unwrap_or(&away.node_id);
    let ready = members.iter().filter(|m| m.is_ready(policy));
    let replace = |m: &Candidate| Choice::Replace {
        voter: away.node_id.clone(),
        by: m.node_id.clone(),
        // A member does not substitute for itself.
        replaces: Some(replaces.clone()).filter(|replaces| *replaces != m.node_id),
    };
    best(members, ready.map(replace))
}

/// Swaps a recovered member with its substitute, unless that worsens the spread.
fn reinstate(members: &[Candidate], voters: &[&Candidate], policy: &VoterPolicy) -> Option<Choice> {
    let back = |substitute: &&Candidate| {
        let owner = substitute.substitute_for.as_ref()?;
        let owner = members.iter().find(|m| m.node_id == *owner && m.is_ready(policy))?;
        Some(Choice::Replace {
            voter: substitute.node_id.clone(),
            by: owner.node_id.clone(),
            replaces: None,
        })
    };
    let now = imbalance(voters);
    voters.iter().filter_map(back).find(|choice| imbalance(&after(members, choice)) <= now)
}

fn spread(members: &[Candidate], voters: &[&Candidate], policy: &VoterPolicy) -> Option<Choice> {
    let now = imbalance(voters);
    let ready: Vec<_> = members.iter().filter(|m| m.is_ready(policy)).collect();
    let replaceable = voters.iter().filter(|m| !m.leads);
    let swaps = replaceable.flat_map(|voter| {
        ready.iter().map(|by| Choice::Replace {
            voter: voter.node_id.clone(),
            by: by.node_id.clone(),
            replaces: None,
        })
    });
    best(members, swaps).filter(|choice| imbalance(&after(members, choice)) < now)
}

/// Never remove a voter: without a replacement it may be needed again.
fn remove_failed(members: &[Candidate], policy: &VoterPolicy) -> Option<Choice> {
    let away = policy.remove_after?;
    let gone = members.iter().find(|m| !m.votes && m.is_down(away))?;
    Some(Choice::Remove(gone.node_id.clone()))
}

#[cfg(test)]
#[path = "voter_choice_tests.rs"]
mod tests;
