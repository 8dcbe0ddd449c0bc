//! Searches for a seed that exposes each injected bug.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumlite::Consistency;
use quorumlite::simulation::InjectedBug;

use crate::campaign::{self, Campaign};
use crate::plan::{Fault, MemberFault, Plan, Sickness, Workload};
use crate::trace::FAILED;

/// Prints a table of results row by row, for `only` or else all bugs. Returns whether
/// each was found within `limit` runs, and no seed was seen to fail without its bug.
pub fn find_bugs(limit: usize, only: &[InjectedBug]) -> bool {
    println!("| bug | what it is | seeds run | seed | found by |\n|---|---|---:|---:|---|");
    let mut passed = true;
    for &(bug, what) in InjectedBug::ALL.iter().filter(|(m, _)| only.is_empty() || only.contains(m))
    {
        let seeds = || (0..u64::MAX).filter(move |seed| is_promising(bug, &Plan::of(*seed)));
        let mut failed = BTreeMap::<u64, String>::new();
        Campaign { bug: Some(bug), twice: false }.run(seeds().take(limit), |seed, outcome| {
            if let Err(reason) = outcome
                && failed.keys().all(|other| seed < *other)
            {
                match campaign::verdict(seed, 0, None) {
                    Ok(_) => _ = failed.insert(seed, reason),
                    Err(reason) => {
                        eprintln!("seed {seed} {FAILED} without an injected bug: {reason}");
                        passed = false;
                    }
                }
            }
            failed.is_empty()
        });
        if let Some((seed, reason)) = failed.first_key_value() {
            let runs = seeds().take_while(|other| other <= seed).count();
            let invariant = reason.split(':').next().unwrap_or(reason).replace('_', " ");
            println!("| `{bug:?}` | {what} | {runs} | {seed} | {invariant} |");
        } else {
            println!("| `{bug:?}` | {what} | {limit} | | NOT FOUND |");
            passed = false;
        }
    }
    passed
}

/// Whether `plan` has the faults and workloads that usually expose `bug`. This only selects seeds:
/// a plan never depends on the bug.
fn is_promising(bug: InjectedBug, plan: &Plan) -> bool {
    use InjectedBug::*;
    // A short run with many kinds of fault omits most of them.
    let injects = |fault| plan.faults.contains(&fault) && plan.faults.len() <= 3;
    let runs = |workload| plan.workloads.contains(&workload);
    let can_fail_over = plan.machines >= 3;
    let loses_disk = plan.member_fault == Some(MemberFault::EmptyDisk);
    // A node that lags then gets a snapshot, which replaces its system database and skips old
    // entries.
    let purges = plan.faults.contains(&Fault::Purge) || plan.faults.contains(&Fault::Snapshot);
    let flips_bits = plan.member_fault == Some(MemberFault::BitFlip);
    match bug {
        IgnoreFailedSync | ReadAfterFailure => injects(Fault::DiskFailure),
        IgnoreNewAddress => can_fail_over && injects(Fault::Move) && !plan.faults_during_bootstrap,
        NeverResume => injects(Fault::DiskFull),
        ReadIndexWithoutQuorum => can_fail_over && injects(Fault::Isolation),
        ForgetEarlierLeader => can_fail_over && injects(Fault::LaggingLeader),
        ReadLeaseWithoutMargin => can_fail_over && plan.checks_read_leases && plan.drift > 100,
        IgnoreReadLeases
        | RepeatIgnoresReadLeases
        | AcknowledgeKeyLocally
        | ReadLeaseWithoutQuorum
        | IgnoreReadLeaseIndex
        | IgnoreEarlierReadLeases
        | ReadLeaseStartsAtGrant
        | ReadLeaseIgnoresSuspension => can_fail_over && plan.checks_read_leases,
        SkipEmptyCommitCheck => plan.repeats_writes,
        EmptyCommitIgnoresReadLeases => {
            plan.repeats_writes && plan.flag_reads == Consistency::Acknowledged
        }
        SkipDigest => runs(Workload::ListAppend),
        KeepHalfBatch => runs(Workload::Bank),
        ForgetKeys => runs(Workload::Set),
        SkipGuardCheck | IgnoreGates => runs(Workload::Locks),
        AnswerBeforeCommit => can_fail_over && injects(Fault::LateBatch),
        KeepStuckWrite => plan.checks_write_lock && plan.member_fault.is_none(),
        ForgetSession | StaleSessionIndex => runs(Workload::Counter),
        UncountedRefusal => can_fail_over && runs(Workload::Counter) && plan.workloads.len() <= 2,
        AcknowledgeDirtyRead | SkipReceiptCheck => runs(Workload::Unique),
        LeaseNeverExpires | PassLeaseWithoutCommits | TrustInheritedCommits | AcceptLostBase => {
            can_fail_over && plan.checks_write_lock && plan.member_fault.is_none()
        }
        CatchUpWithLock => plan.sickness == Some(Sickness::FollowerDisk),
        RetryLockAtOnce => {
            let is_fast = plan.sync.max(plan.apply) <= Duration::from_millis(2);
            is_fast && plan.sickness == Some(Sickness::FollowerDisk)
        }
        SlowLeaderKeepsLeading => plan.sickness == Some(Sickness::LeaderDisk),
        IgnoreStalledWrites => plan.sickness == Some(Sickness::IdleLeaderDisk),
        IgnoreLostPackets => {
            matches!(plan.sickness, Some(Sickness::FollowerPackets | Sickness::LeaderPackets))
        }
        SuspendedClientKeepsLock => plan.sickness == Some(Sickness::SuspendedClient),
        NeverPurge | LeakEntries => injects(Fault::Purge),
        TransferIntoLiveFile => can_fail_over && injects(Fault::Snapshot),
        BootstrapWithoutPeers => loses_disk && plan.initial_peers > 1,
        SkipPageChecksum => {
            flips_bits && !(purges || plan.has_places || plan.faults_during_bootstrap)
        }
        TruncateDamagedLog | NeverRepair => flips_bits,
        EmptyNodeVotes => loses_disk,
        RejoinedNodeCampaigns => plan.begins_alone() && !purges,
        LatePrepare => can_fail_over && plan.faults_during_bootstrap && injects(Fault::Duplicates),
        RemovedLeaderReadsAlone => plan.removes_leader,
        LoseChange | RepeatChange | SkipAcknowledgementCheck => runs(Workload::Feed),
        ServeUncommitted => can_fail_over && plan.devices > 0,
        ForgetOutboxSequence | ForgetDecidedWrites | SkipOutboxPositions => plan.devices > 0,
        SkipRowComparison | CompareAdditions | ContinueAfterRejection | KeepDependentWrites => {
            plan.devices + plan.token_devices > 1 && !plan.is_upgraded
        }
        SkipBaseCheck | ReuseVersion => can_fail_over && injects(Fault::Isolation),
        PurgeUnsyncedPages => plan.machines == 1 && plan.faults.contains(&Fault::Purge),
        PublishUnverified | AllowPlainWriter | AdoptChangedFile | KeepEarlyLock | LockLate
        | MoveStaleSnapshot | ReadPendingPages => plan.has_places && plan.member_fault.is_none(),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ordinary_campaign_has_promising_plans_for_every_bug() {
        let plans: Vec<_> = (0..2000).map(Plan::of).collect();
        for &(bug, _) in InjectedBug::ALL {
            assert!(plans.iter().any(|plan| is_promising(bug, plan)), "{bug:?}");
        }
    }
}
