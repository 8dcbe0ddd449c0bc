//! Faults that let a member answer heartbeats and renew its leases, but not make progress. Each
//! checks a figure of `docs/reference/limits.md#failover`.

use std::thread::{scope, sleep};
use std::time::Duration;

use quorumlite::{Node, Result, SessionOptions, params};

use super::links::{Direction, limit_packets_during};
use super::processes::freeze_disks;
use crate::identity::name;
use crate::probes::liveness::{self, BOUND};
use crate::probes::sound_majority::check_named;
use crate::probes::writers::Writers;
use crate::trace::{note, require};
use crate::world::world;
use crate::{kernel, rng};

/// The sound members wait at most this long.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Long enough for a stalled connection to be replaced, and to stall again.
const FAULT_TIME: Duration = Duration::from_secs(12);
/// After this long without a write, the leader has closed its connection and synced its files.
const IDLE_TIME: Duration = Duration::from_secs(8);
const THINK_TIME: Duration = Duration::from_millis(300);
const MIN_SHARE: f64 = 0.8;

/// The member that `choose` returns loses large packets while members write, in each direction in
/// turn.
pub fn lose_large_packets(choose: impl Fn() -> usize) {
    for direction in [Direction::Sent, Direction::Received, Direction::Both] {
        let sick = choose();
        let sound = others(sick);
        let mut own_writers = any_writers();
        // In this direction it gets the write lock, and then cannot commit.
        own_writers.use_sessions |= matches!(direction, Direction::Sent);
        let writers = any_writers();
        note!("{} has {own_writers:?}, and the others have {writers:?}", name(sick));
        let lead_time = rng::millis(0..=1000);
        let began = kernel::now() + lead_time;
        let commits = scope(|threads| {
            threads.spawn(|| own_writers.run(&[sick], lead_time + FAULT_TIME));
            threads.spawn(|| {
                sleep(lead_time);
                limit_packets_during(sick, direction, 1400, || check_stays_named(sick));
            });
            writers.run(&sound, lead_time + FAULT_TIME)
        });
        check_pauses(&sound, commits, began);
        liveness::check();
        require!(world().wait_until(BOUND, || !has_problems()), "a problem outlasts its cause");
        // TCP may still be waiting to retransmit.
        sleep(IDLE_TIME);
    }
}

/// `sick` waits for the write lock, and the grant, which has the last holder's commit, is lost. That
/// holder must soon have the lock again, and must keep getting it. `sick` commits after the repair.
pub fn lose_grant(leader: usize, sick: usize) {
    const HOLD_TIME: Duration = Duration::from_millis(600);
    const MAX_WAIT: Duration = Duration::from_millis(1500);
    // A commit may wait for the end of the read lease of `sick`.
    const MAX_LATER_WAIT: Duration = Duration::from_millis(700);
    let sound = world().all().find(|other| ![leader, sick].contains(other)).expect("three voters");
    let commit = |machine, hold_time| {
        let result = world().call(machine, BOUND, move |node| commit_row(node, hold_time));
        require!(matches!(result, Some(Ok(()))), "a commit of {}: {result:?}", name(machine));
    };
    commit(sick, Duration::ZERO);
    sleep(IDLE_TIME);
    scope(|threads| {
        limit_packets_during(sick, Direction::Received, 1400, || {
            threads.spawn(|| {
                sleep(HOLD_TIME / 2);
                world().call(sick, BOUND, |node| commit_row(node, Duration::ZERO));
            });
            let granted = kernel::now() + HOLD_TIME;
            commit(sound, HOLD_TIME);
            commit(sound, Duration::ZERO);
            let waited = kernel::now() - granted;
            note!("the sound member {} waited {waited:.3?}", name(sound));
            require!(waited <= MAX_WAIT, "{} could not commit for {waited:.3?}", name(sound));
            // The stalled connection is replaced meanwhile.
            while kernel::now() < granted + IDLE_TIME {
                let began = kernel::now();
                commit(sound, THINK_TIME);
                // The clock of `sound` may run fast.
                let waited = (kernel::now() - began).saturating_sub(THINK_TIME);
                require!(
                    waited <= MAX_LATER_WAIT,
                    "{} waited again, for {waited:.3?}",
                    name(sound)
                );
            }
        });
    });
    require!(world().wait_until(BOUND, || !has_problems()), "a problem outlasts its cause");
    commit(sick, Duration::ZERO);
}

/// Keeps the write lock for `hold_time`, and then commits a row that no packet holds.
async fn commit_row(node: Node, hold_time: Duration) -> Result<()> {
    let session = node.session(SessionOptions { timeout: Some(BOUND), ..Default::default() })?;
    session.execute("BEGIN IMMEDIATE", ()).await?;
    session.execute("REPLACE INTO ballast VALUES (0, ?)", params![rng::bytes(3000)]).await?;
    tokio::time::sleep(hold_time).await;
    session.execute("COMMIT", ()).await.map(drop)
}

fn any_writers() -> Writers {
    Writers { use_sessions: !rng::one_in(3), read: rng::one_in(2), think_time: THINK_TIME }
}

/// Takes [`FAULT_TIME`]. No election may follow the first pause.
fn check_stays_named(sick: usize) {
    sleep(MAX_PAUSE);
    check_named(sick);
    let term_before = term();
    sleep(FAULT_TIME - MAX_PAUSE);
    check_named(sick);
    require!(term() == term_before, "{} keeps causing elections", name(sick));
    let reason = world().status(sick).and_then(|status| status.not_serving);
    require!(reason.is_some(), "{} reports that it serves", name(sick));
}

pub fn freeze_idle_leader(leader: usize) {
    sleep(IDLE_TIME);
    // A real disk that hangs also blocks writes to mapped files, which a transaction makes as it
    // begins.
    world().machine(leader).next_batch_waits = Some(FAULT_TIME);
    let sound = others(leader);
    let began = kernel::now();
    let commits = scope(|threads| {
        threads.spawn(|| freeze_disks(&[leader], FAULT_TIME, FAULT_TIME));
        sleep(Duration::from_millis(1));
        Writers { use_sessions: false, ..any_writers() }.run(&sound, FAULT_TIME)
    });
    check_pauses(&sound, commits, began);
}

/// Compares the commits of the others with those that they make while `sick` has no application.
pub fn slow_busy_follower(sick: usize) {
    let writers = Writers { use_sessions: true, read: true, think_time: THINK_TIME / 4 };
    let count_commits = |also_writing: &[usize]| {
        sleep(IDLE_TIME);
        scope(|threads| {
            threads.spawn(|| freeze_disks(&[sick], Duration::from_secs(1), FAULT_TIME));
            // Each of them asks for the lock at another point of the disk's period.
            for _ in 0..2 {
                threads.spawn(|| writers.run(also_writing, FAULT_TIME));
            }
            writers.run(&others(sick), FAULT_TIME).concat().len()
        })
    };
    let alone = count_commits(&[]);
    let beside = count_commits(&[sick]);
    note!("the sound members make {beside} commits, after {alone}");
    require!(
        alone > 0 && beside as f64 >= MIN_SHARE * alone as f64,
        "beside {}: {beside} commits, after {alone}",
        name(sick)
    );
}

/// A commit of `writer` takes seconds to reach the leader, and again to leave it. That is no fault.
pub fn commit_over_slow_links(leader: usize, writer: usize) {
    const BYTES_PER_SECOND: u64 = 600_000;
    let set_rate = |rate| {
        for other in others(leader) {
            world().network.change_link(leader, other, |link| link.rate = rate);
            world().network.change_link(other, leader, |link| link.rate = rate);
        }
    };
    let is_sound = world().wait_until(BOUND, || !has_problems());
    require!(is_sound, "the problem of a repaired fault is still reported");
    let term_before = term();
    set_rate(Some(BYTES_PER_SECOND));
    let commit = |node: quorumlite::Node| async move {
        let session =
            node.session(SessionOptions { timeout: Some(BOUND), ..Default::default() })?;
        let row = params![rng::bytes(2 * BYTES_PER_SECOND as usize)];
        session.execute("BEGIN IMMEDIATE", ()).await?;
        session.execute("REPLACE INTO ballast VALUES (1, ?)", row).await?;
        session.execute("COMMIT", ()).await.map(drop)
    };
    let result = scope(|threads| {
        let writing = threads.spawn(|| world().call(writer, BOUND, commit));
        require!(!world().wait_until(FAULT_TIME, has_problems), "a slow link counts as a problem");
        writing.join().expect("no panic")
    });
    set_rate(None);
    require!(matches!(result, Some(Ok(()))), "a commit over slow links: {result:?}");
    require!(term() == term_before, "slow links caused an election");
}

/// Checks the times of the `commits` of each of `machines`, around a fault that `began` then.
fn check_pauses(machines: &[usize], commits: Vec<Vec<Duration>>, began: Duration) {
    for (machine, mut times) in machines.iter().zip(commits) {
        times.extend([began, began + FAULT_TIME]);
        times.sort();
        let pauses = times.windows(2).map(|pair| pair[1] - pair[0]);
        // Several short pauses are no better than a long one.
        let waited: Duration = pauses.filter(|pause| *pause > Duration::from_secs(1)).sum();
        note!("the sound member {} waited {waited:.3?}", name(*machine));
        require!(waited <= MAX_PAUSE, "{} could not commit for {waited:.3?}", name(*machine));
    }
}

fn others(machine: usize) -> Vec<usize> {
    world().all().filter(|other| *other != machine).collect()
}

fn term() -> Option<u64> {
    world().status(world().leader()).map(|status| status.term)
}

fn has_problems() -> bool {
    let statuses = world().all().filter_map(|machine| world().status(machine));
    statuses.flat_map(|status| status.members).any(|member| member.problem.is_some())
}
