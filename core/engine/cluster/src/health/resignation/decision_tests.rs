use self::State::*;
use super::Fault::*;
use super::*;

const LEADER_INDEX: u64 = 100;
const WRITE: u64 = 1000;

/// The way in which another voter differs from a sound one.
#[derive(Debug, Clone, Copy)]
enum State {
    Sound,
    Ahead,
    Behind,
    /// It has more disk space.
    Roomy,
    /// It has no space for `WRITE`.
    Full,
    UnknownSpace,
    /// Its disk is not fast, but not yet slow either.
    Delayed,
    Unusable,
    Impaired,
    Unfit,
    /// It has the option `avoid_leadership`, and is ahead.
    Avoiding,
    Down,
}

fn voter(node_id: String, state: State) -> Option<Voter> {
    let mut voter = Voter {
        node_id,
        applied_index: LEADER_INDEX,
        writable_bytes: Some(WRITE),
        has_fast_disk: true,
        has_unusable_database: false,
        is_impaired: false,
        is_unfit: false,
        avoids_leadership: false,
    };
    match state {
        Sound => {}
        Ahead => voter.applied_index += 1,
        Behind => voter.applied_index -= 1,
        Roomy => voter.writable_bytes = Some(2 * WRITE),
        Full => voter.writable_bytes = Some(WRITE - 1),
        UnknownSpace => voter.writable_bytes = None,
        Delayed => voter.has_fast_disk = false,
        Unusable => voter.has_unusable_database = true,
        Impaired => voter.is_impaired = true,
        Unfit => voter.is_unfit = true,
        Avoiding => {
            voter.avoids_leadership = true;
            voter.applied_index += 1;
        }
        Down => return None,
    }
    Some(voter)
}

/// The leader is n1, and the `others` are n2, n3 and so on.
fn voters(others: &[State]) -> Voters {
    let answers = (2..).zip(others).filter_map(|(n, state)| voter(format!("n{n}"), *state));
    Voters { count: others.len() + 1, leader_index: LEADER_INDEX, others: answers.collect() }
}

fn to(node_id: &str) -> Option<Action> {
    Some(Action::Transfer(node_id.to_owned()))
}

#[test]
fn a_leader_gives_way_only_to_voters_that_are_better_off() {
    let table: &[(Fault, &[State], Option<Action>)] = &[
        // The probes have compared the members already, and pings may not get through.
        (LosesLargePackets, &[Sound, Sound], Some(Action::Resign)),
        (LosesLargePackets, &[Down, Down], Some(Action::Resign)),
        // Any voter that may lead does better than one that applies nothing.
        (DamagedReplica, &[Unfit, Behind], Some(Action::StepDown)),
        (DamagedReplica, &[Impaired], Some(Action::StepDown)),
        (DamagedReplica, &[Unfit, Down], None),
        // One sound voter is enough, because this node still stores the log.
        (UnusableDatabase, &[Ahead, Sound], to("n2")),
        (UnusableDatabase, &[Behind, Unusable], to("n2")),
        (UnusableDatabase, &[Behind, Unfit], to("n2")),
        (UnusableDatabase, &[Sound], to("n2")),
        (UnusableDatabase, &[Unusable, Unusable], None),
        (UnusableDatabase, &[Impaired, Down], None),
        // The write must fit on a majority.
        (NoSpaceFor(WRITE), &[Roomy, Ahead], to("n2")),
        (NoSpaceFor(WRITE), &[Sound, Unfit], to("n2")),
        (NoSpaceFor(WRITE), &[Sound, Impaired], to("n2")),
        (NoSpaceFor(WRITE), &[Sound, Roomy, Sound, Full], to("n3")),
        (NoSpaceFor(WRITE), &[Roomy, Roomy, Full, Full], None),
        (NoSpaceFor(WRITE), &[Roomy, Full], None),
        (NoSpaceFor(WRITE), &[Roomy, UnknownSpace], None),
        (NoSpaceFor(WRITE), &[Roomy, Down], None),
        (NoSpaceFor(WRITE), &[Roomy], None),
        // A majority must be able to commit without waiting for this node.
        (Slow, &[Ahead, Sound], to("n2")),
        (Slow, &[Sound, Unfit], to("n2")),
        (Slow, &[Sound, Ahead, Sound, Delayed], to("n3")),
        (Slow, &[Ahead, Ahead, Down], None),
        (Slow, &[Ahead, Delayed], None),
        (Slow, &[Ahead, Behind], None),
        (Slow, &[Ahead, Impaired], None),
        (Slow, &[Unfit, Unfit], None),
        (Slow, &[Ahead], None),
        // The successor must not have a reason to hand leadership back.
        (AvoidsLeadership, &[Sound, Down], to("n2")),
        (AvoidsLeadership, &[Behind, Avoiding], to("n2")),
        (AvoidsLeadership, &[Avoiding, Delayed, Unusable, Impaired, Unfit], None),
        // A voter that avoids leadership takes it only as the last one.
        (Slow, &[Sound, Avoiding], to("n2")),
        (NoSpaceFor(WRITE), &[Sound, Avoiding], to("n2")),
        (UnusableDatabase, &[Sound, Avoiding], to("n2")),
        (UnusableDatabase, &[Down, Avoiding], to("n3")),
    ];
    for (fault, others, expected) in table {
        let action = decide(&[*fault], &voters(others)).map(|(_, action)| action);
        assert_eq!(action, *expected, "{fault:?} beside {others:?}");
    }
}

#[test]
fn a_leader_without_a_fault_stays() {
    assert_eq!(decide(&[], &voters(&[Ahead, Roomy])), None);
}

#[test]
fn a_fault_without_a_remedy_does_not_hide_another() {
    let decision = decide(&[Slow, UnusableDatabase], &voters(&[Sound, Down]));
    assert_eq!(decision, Some((UnusableDatabase, Action::Transfer("n2".to_owned()))));
}

#[test]
fn one_voter_that_is_ahead_does_not_raise_the_index_of_the_majority() {
    assert_eq!(voters(&[Ahead, Sound]).fast_majority_index(), Some(LEADER_INDEX));
    assert_eq!(voters(&[Ahead, Ahead]).fast_majority_index(), Some(LEADER_INDEX + 1));
    assert_eq!(voters(&[Ahead, Delayed]).fast_majority_index(), None);
}
