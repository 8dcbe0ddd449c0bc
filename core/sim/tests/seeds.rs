//! The part of the simulation that is in `make test` and `make test-full`.

#![cfg(all(target_os = "linux", target_env = "gnu", debug_assertions))]

use std::process::Command;

/// Whether the program succeeds with `arguments`, and what it prints.
fn simulate(arguments: &str) -> (bool, String) {
    let program = env!("CARGO_BIN_EXE_quorumlite-sim");
    let output = Command::new(program).args(arguments.split(' ')).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn twelve_seeds_pass() {
    let (passed, report) = simulate("run --seeds 12");
    assert!(passed, "{report}");
}

#[test]
#[ignore = "`make sim-bugs` runs it with optimization"]
fn two_hundred_seeds_pass_and_cover_rare_events() {
    let (passed, report) = simulate("run --seeds 200");
    assert!(passed, "{report}");
    for reached in [
        "purges",
        "snapshots",
        "truncations",
        "changes-of-members",
        "empty-disks",
        "old-disks",
        "bit-flips",
        "lock-checks",
        "interrupted-holders",
        "removed-leaders",
        "replaced-leaders",
        "large-commits",
        "compared-versions",
        "resolved-commits",
        "guarded-writes",
        "runaway-writes",
        "late-batches",
        "loads",
        "busy-retries",
        "feed-commits",
        "device-faults",
        "offline-restarts",
        "outbox-rejections",
        "views-with-pending-writes",
        "applied-edits",
        "conflicting-edits",
        "dependent-edits",
        "repeated-edits",
        "suspensions",
        "sicknesses",
        "read-leases",
        "packet-limits",
        "unchanged-writes",
        "retried-writes",
        "dropped-databases",
        "oversized-writes",
    ] {
        assert!(report.contains(reached), "no seed has come to {reached}: {report}");
    }
}

#[test]
#[ignore = "slow"]
fn traces_are_deterministic_and_differ_between_seeds() {
    let traces = [1, 2].map(|seed| {
        let (_, trace) = simulate(&format!("replay {seed}"));
        assert!(trace.contains("FAULT") && trace.contains("applies"), "{trace}");
        assert!(trace == simulate(&format!("replay {seed}")).1, "two traces of seed {seed} differ");
        trace
    });
    let [one, other] = traces.each_ref().map(|trace| trace.lines().last());
    assert_ne!(one, other);
    assert_eq!(
        simulate("replay 1 --log info").1.lines().last(),
        one,
        "looking closer changes the run"
    );
}

#[test]
fn a_failing_seed_is_printed_and_reproducible() {
    let (passed, report) = simulate("run --seeds 4 --bug ApplyBeforeCommit");
    assert!(!passed, "{report}");
    let failure = report.lines().find_map(|line| line.strip_prefix("seed ")?.split_once(' '));
    let (seed, failure) = failure.expect(&report);
    assert!(failure.starts_with("FAILED applied"), "{report}");
    let (passed, trace) = simulate(&format!("replay {seed} --bug ApplyBeforeCommit"));
    assert_eq!((passed, trace.lines().last()), (false, Some(failure)));
}
