//! Tests the serializability checker on known anomalies (named as in Adya's thesis) and on similar
//! valid histories.

use super::exactly_once::Outcome::{self, Applied, NotApplied, Unknown};
use super::serializable::Step::{self, Append};
use super::serializable::{Lists, Transaction, anomaly};

const X: i64 = 0;
const Y: i64 = 1;

fn read(key: i64, list: &[i64]) -> Step {
    Step::Read(key, list.to_vec())
}

/// Transactions that all overlap in time.
fn concurrent(all: &[(Outcome, &[Step])]) -> Vec<Transaction> {
    let one = |(i, (outcome, steps)): (usize, &(Outcome, &[Step]))| Transaction {
        began: i,
        ended: Some(all.len() + i),
        outcome: *outcome,
        steps: steps.to_vec(),
    };
    all.iter().enumerate().map(one).collect()
}

/// Each begins after the one before it has ended.
fn sequential(all: &[(Outcome, &[Step])]) -> Vec<Transaction> {
    let mut history = concurrent(all);
    for (i, transaction) in history.iter_mut().enumerate() {
        transaction.began = 2 * i;
        transaction.ended = Some(2 * i + 1);
    }
    history
}

fn judge(history: &[Transaction], x: &[i64], y: &[i64]) -> Result<(), String> {
    anomaly(history, &Lists::from([(X, x.to_vec()), (Y, y.to_vec())]))
}

#[track_caller]
fn assert_anomaly(history: &[Transaction], x: &[i64], y: &[i64], expected_text: &str) {
    let verdict = judge(history, x, y);
    assert!(verdict.as_ref().is_err_and(|what| what.contains(expected_text)), "{verdict:?}");
}

const CYCLE: &str = "comes before the next";

#[test]
fn g0_write_cycle() {
    let both = concurrent(&[
        (Applied, &[Append(X, 1), Append(Y, 1)]),
        (Applied, &[Append(X, 2), Append(Y, 2)]),
    ]);
    assert_eq!(judge(&both, &[2, 1], &[2, 1]), Ok(()));
    assert_anomaly(&both, &[1, 2], &[2, 1], CYCLE);
}

#[test]
fn g1a_aborted_read() {
    let history = concurrent(&[(NotApplied, &[Append(X, 1)]), (Applied, &[read(X, &[1])])]);
    assert_anomaly(&history, &[], &[], "which became");
    assert_anomaly(&history, &[1], &[], "it was NotApplied");
}

#[test]
fn g1b_intermediate_read() {
    let history =
        concurrent(&[(Applied, &[Append(X, 1), Append(X, 2)]), (Applied, &[read(X, &[1])])]);
    assert_anomaly(&history, &[1, 2], &[], CYCLE);
}

#[test]
fn g1c_circular_information_flow() {
    let history = concurrent(&[
        (Applied, &[Append(X, 1), read(Y, &[2])]),
        (Applied, &[Append(Y, 2), read(X, &[1])]),
    ]);
    assert_anomaly(&history, &[1], &[2], CYCLE);
}

#[test]
fn g_single_read_skew() {
    let with = |y| {
        concurrent(&[
            (Applied, &[Append(X, 1), Append(Y, 1)]),
            (Applied, &[read(X, &[]), read(Y, y)]),
        ])
    };
    assert_eq!(judge(&with(&[]), &[1], &[1]), Ok(()));
    assert_anomaly(&with(&[1]), &[1], &[1], CYCLE);
}

#[test]
fn g2_write_skew() {
    let with = |x| {
        concurrent(&[
            (Applied, &[read(Y, &[]), Append(X, 1)]),
            (Applied, &[read(X, x), Append(Y, 2)]),
        ])
    };
    assert_eq!(judge(&with(&[1]), &[1], &[2]), Ok(()));
    assert_anomaly(&with(&[]), &[1], &[2], CYCLE);
}

#[test]
fn a_lost_update() {
    let history = concurrent(&[
        (Applied, &[read(X, &[]), Append(X, 1)]),
        (Applied, &[read(X, &[]), Append(X, 2)]),
    ]);
    assert_anomaly(&history, &[2], &[], "0 of 1 appends");
    assert_anomaly(&history, &[1, 2], &[], CYCLE);
}

#[test]
fn a_stale_read_is_serializable_but_not_strictly() {
    let both: &[(Outcome, &[Step])] = &[(Applied, &[Append(X, 1)]), (Applied, &[read(X, &[])])];
    assert_eq!(judge(&concurrent(both), &[1], &[]), Ok(()));
    assert_anomaly(&sequential(both), &[1], &[], CYCLE);
}

#[test]
fn an_unanswered_commit_takes_effect_atomically_at_any_time() {
    let history =
        sequential(&[(Unknown, &[Append(X, 1), Append(Y, 1)]), (Applied, &[read(X, &[])])]);
    assert_eq!(judge(&history, &[], &[]), Ok(()));
    assert_eq!(judge(&history, &[1], &[1]), Ok(()));
    assert_anomaly(&history, &[1], &[], "1 of 2 appends");
}

#[test]
fn transactions_are_internally_consistent() {
    let two = concurrent(&[(Applied, &[Append(X, 1), Append(X, 2)])]);
    assert_anomaly(&two, &[1, 2, 2], &[], "more often");
    assert_anomaly(&two, &[2, 1], &[], "out of order");
    assert_anomaly(
        &concurrent(&[(Applied, &[Append(X, 1), read(X, &[])])]),
        &[1],
        &[],
        "had appended",
    );
    assert_anomaly(
        &concurrent(&[(Applied, &[read(X, &[1]), Append(X, 1)])]),
        &[1],
        &[],
        "had appended",
    );
}

#[test]
fn one_stale_read_is_found_in_a_long_history() {
    let mut steps = Vec::new();
    for i in 0..1000 {
        steps.push([read(X, &(0..i).collect::<Vec<_>>()), Append(X, i), read(Y, &[])]);
    }
    let all: Vec<_> = steps.iter().map(|steps| (Applied, &steps[..])).collect();
    let mut history = sequential(&all);
    let list = (0..1000).collect::<Vec<_>>();
    assert_eq!(judge(&history, &list, &[]), Ok(()));
    history[700].steps[0] = read(X, &list[..699]);
    assert_anomaly(&history, &list, &[], CYCLE);
}
