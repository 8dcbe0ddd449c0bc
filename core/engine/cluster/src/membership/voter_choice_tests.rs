use quorumlite_base::testing::fuzz;
use quorumlite_base::testing::fuzz::Random;

use super::*;

const LONG: Duration = Duration::from_secs(60);

/// A healthy member.
fn member(node_id: &str, votes: bool) -> Candidate {
    Candidate {
        node_id: node_id.to_owned(),
        votes,
        leads: false,
        may_vote: true,
        failure_domain: String::new(),
        substitute_for: None,
        reachable: true,
        since: LONG,
        caught_up: true,
    }
}

/// The first of them leads; those from `voters` on are learners.
fn cluster(count: usize, voters: usize) -> Vec<Candidate> {
    let mut members: Vec<_> =
        (0..count).map(|i| member(&format!("n{}", i + 1), i < voters)).collect();
    members[0].leads = true;
    members
}

fn away(member: &mut Candidate, since: Duration) {
    member.reachable = false;
    member.since = since;
    member.caught_up = false;
}

fn in_domains(members: &mut [Candidate], domains: &[&str]) {
    for (member, domain) in members.iter_mut().zip(domains) {
        member.failure_domain = (*domain).to_owned();
    }
}

fn replace(voter: &str, by: &str, replaces: Option<&str>) -> Option<Choice> {
    Some(Choice::Replace {
        voter: voter.to_owned(),
        by: by.to_owned(),
        replaces: replaces.map(str::to_owned),
    })
}

fn apply(members: &mut Vec<Candidate>, choice: &Choice) {
    let mut set = |id: &str, votes: bool, replaces: Option<String>| {
        let member = members.iter_mut().find(|m| m.node_id == id).expect("a member");
        assert_ne!(member.votes, votes, "{choice:?} changes nothing");
        member.votes = votes;
        member.substitute_for = replaces;
    };
    match choice {
        Choice::Promote(id) => set(id, true, None),
        Choice::Demote(id) => set(id, false, None),
        Choice::Replace { voter, by, replaces } => {
            set(voter, false, None);
            set(by, true, replaces.clone());
        }
        Choice::Remove(id) => members.retain(|m| m.node_id != *id),
    }
}

#[test]
fn a_healthy_cluster_is_unchanged() {
    let policy = VoterPolicy::new(3).remove_after(LONG);
    for count in 1..6 {
        assert_eq!(choose(&cluster(count, count.min(3)), &policy), None, "{count}");
    }
}

#[test]
fn a_caught_up_learner_replaces_a_failed_voter() {
    let policy = VoterPolicy::new(3);
    let mut members = cluster(5, 3);
    away(&mut members[1], policy.replace_after - Duration::from_secs(1));
    assert_eq!(choose(&members, &policy), None, "it may be restarting");
    away(&mut members[1], policy.replace_after);
    assert_eq!(choose(&members, &policy), replace("n2", "n4", Some("n2")));
    members[3].caught_up = false;
    assert_eq!(choose(&members, &policy), replace("n2", "n5", Some("n2")));
    members[4].may_vote = false;
    assert_eq!(choose(&members, &policy), None, "no replacement is eligible");
}

#[test]
fn a_recovered_voter_is_reinstated_after_a_delay() {
    let policy = VoterPolicy::new(3);
    let mut members = cluster(4, 3);
    away(&mut members[1], LONG);
    let choice = choose(&members, &policy).expect("a replacement");
    apply(&mut members, &choice);
    assert_eq!(choose(&members, &policy), None);
    members[1].reachable = true;
    members[1].caught_up = true;
    members[1].since = Duration::from_secs(3);
    assert_eq!(choose(&members, &policy), None, "it may fail again");
    members[1].since = LONG;
    assert_eq!(choose(&members, &policy), replace("n4", "n2", None));
    // The replacement of a failed substitute stands in for the original voter.
    away(&mut members[1], LONG);
    away(&mut members[3], LONG);
    members.push(member("n5", false));
    assert_eq!(choose(&members, &policy), replace("n4", "n5", Some("n2")));
}

#[test]
fn the_number_of_voters_is_kept() {
    let policy = VoterPolicy::new(3);
    assert_eq!(choose(&cluster(3, 2), &policy), Some(Choice::Promote("n3".to_owned())));
    assert_eq!(choose(&cluster(3, 1), &policy), None, "two voters are worse than one");
    let mut members = cluster(5, 5);
    assert_eq!(choose(&members, &policy), Some(Choice::Demote("n2".to_owned())), "not the leader");
    members[3].substitute_for = Some("n9".to_owned());
    assert_eq!(choose(&members, &policy), Some(Choice::Demote("n4".to_owned())));
    away(&mut members[4], Duration::ZERO);
    assert_eq!(choose(&members, &policy), Some(Choice::Demote("n5".to_owned())));
}

#[test]
fn voters_are_spread_over_failure_domains() {
    let policy = VoterPolicy::new(3);
    let mut members = cluster(5, 3);
    in_domains(&mut members, &["a", "a", "b", "b", "c"]);
    assert_eq!(choose(&members, &policy), replace("n2", "n5", None));
    // The replacement comes from a domain without voters.
    in_domains(&mut members, &["a", "b", "c", "a", "c"]);
    away(&mut members[2], LONG);
    assert_eq!(choose(&members, &policy), replace("n3", "n5", Some("n3")));
    // A member is not reinstated if that would worsen the spread.
    let mut members = cluster(4, 4);
    in_domains(&mut members, &["a", "b", "a", "c"]);
    members[2].votes = false;
    members[3].substitute_for = Some("n3".to_owned());
    assert_eq!(choose(&members, &policy), None);
}

#[test]
fn only_failed_learners_are_removed_and_only_on_request() {
    let policy = VoterPolicy::new(3);
    let mut members = cluster(4, 3);
    away(&mut members[3], LONG);
    assert_eq!(choose(&members, &policy), None);
    let policy = policy.remove_after(LONG);
    assert_eq!(choose(&members, &policy), Some(Choice::Remove("n4".to_owned())));
    members.pop();
    away(&mut members[2], LONG);
    assert_eq!(choose(&members, &policy), None, "it has no replacement");
}

#[test]
fn without_a_majority_nothing_is_changed() {
    let policy = VoterPolicy::new(3).remove_after(LONG);
    let mut members = cluster(6, 3);
    away(&mut members[1], LONG);
    away(&mut members[2], LONG);
    away(&mut members[5], LONG);
    assert_eq!(choose(&members, &policy), None);
}

#[test]
fn a_flapping_member_causes_no_changes() {
    let policy = VoterPolicy::new(3);
    for flapping in [1, 3] {
        let mut members = cluster(4, 3);
        for second in 0..1_000 {
            let since = Duration::from_secs(second % 29);
            let reachable = second / 29 % 2 == 0;
            members[flapping].reachable = reachable;
            members[flapping].since = since;
            assert_eq!(choose(&members, &policy), None, "n{} at {second}", flapping + 1);
        }
    }
}

fn random_cluster(random: &mut Random) -> Vec<Candidate> {
    let count = 1 + random.below(9);
    let mut members = cluster(count, 1 + random.below(count));
    for member in &mut members {
        let replaces = format!("n{}", 1 + random.below(10));
        member.reachable = member.leads || random.below(3) > 0;
        member.since = [Duration::ZERO, Duration::from_secs(29), LONG][random.below(3)];
        member.caught_up = random.below(4) > 0;
        member.may_vote = random.below(5) > 0;
        member.failure_domain = ["", "a", "b", "c"][random.below(4)].to_owned();
        if member.votes && replaces != member.node_id && random.below(3) == 0 {
            member.substitute_for = Some(replaces);
        }
    }
    members
}

/// In any cluster, reachable voters remain a majority after each change, and the changes terminate
/// while reachability is stable.
#[test]
fn changes_preserve_a_quorum_and_terminate() {
    fuzz::run("choice of voters", |random| {
        let mut members = random_cluster(random);
        let mut policy = VoterPolicy::new([3, 5, 7, 9][random.below(4)]);
        if random.below(2) == 0 {
            policy = policy.remove_after(Duration::from_secs(31));
        }
        let begun = members.clone();
        let mut past = Vec::new();
        while let Some(choice) = choose(&members, &policy) {
            let before = members.clone();
            let is_voter = |m: &&Candidate| m.votes;
            if let Choice::Replace { voter, .. } | Choice::Demote(voter) = &choice
                && members.iter().any(|m| m.leads && m.node_id == *voter)
            {
                // It hands over first.
                let next = members.iter().position(|m| m.votes && m.reachable && !m.leads);
                let next = next.expect("a new leader");
                for m in &mut members {
                    m.leads = false;
                }
                members[next].leads = true;
            }
            apply(&mut members, &choice);
            assert!(is_quorum(&members.iter().filter(is_voter).collect::<Vec<_>>()), "{choice:?}");
            let count = |members: &[Candidate]| members.iter().filter(is_voter).count();
            let wanted = policy.voters as usize;
            assert!(count(&members).abs_diff(wanted) <= count(&before).abs_diff(wanted));
            let state: Vec<_> =
                members.iter().map(|m| (m.votes, m.substitute_for.clone())).collect();
            assert!(!past.contains(&state), "{choice:?} leads back: {begun:?}");
            past.push(state);
        }
    });
}
