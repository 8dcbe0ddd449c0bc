//! One member makes no progress, and the others must continue. The times are simulated ones.

#![cfg(all(target_os = "linux", target_env = "gnu", debug_assertions))]

use std::process::Command;

/// Runs a cluster whose only fault is `sickness`.
fn check(sickness: &str) {
    check_with(sickness, &[]);
}

fn check_with(sickness: &str, options: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorumlite-sim"));
    let output = command.args(["replay", "1", "--only", sickness]).args(options).output().unwrap();
    let trace = String::from_utf8(output.stdout).unwrap();
    let verdict = trace.lines().last().unwrap_or_default();
    assert!(output.status.success() && verdict.contains("sicknesses=1"), "{verdict}");
}

#[test]
fn an_idle_leader_whose_disk_hangs_is_replaced_within_five_seconds() {
    check("IdleLeaderDisk");
}

#[test]
fn a_lost_grant_of_the_write_lock_delays_the_others_once_and_briefly() {
    check("LostGrant");
}

#[test]
fn a_lost_grant_is_withdrawn_even_if_no_probe_finds_the_fault() {
    check_with("LostGrant", &["--bug", "IgnoreLostPackets"]);
}

#[test]
fn a_large_commit_over_slow_links_causes_no_election() {
    check("SlowLinks");
}

#[test]
#[ignore = "slow"]
fn the_others_continue_within_five_seconds_if_the_leader_loses_large_packets() {
    check("LeaderPackets");
}

#[test]
#[ignore = "slow"]
fn the_others_continue_within_five_seconds_if_a_follower_loses_large_packets() {
    check("FollowerPackets");
}

#[test]
#[ignore = "slow"]
fn the_others_keep_most_of_their_commits_beside_a_writing_follower_with_a_slow_disk() {
    check("BusyFollowerDisk");
}
