//! One slow or hanging member on an otherwise healthy and idle cluster. The sound majority must
//! keep committing, and must name that member.

use std::sync::mpsc;
use std::thread::{scope, sleep};
use std::time::Duration;

use quorumlite::SessionOptions;
use quorumlite::simulation::{ClientProbe, client_handle};

use super::admin::is_healthy;
use super::processes::{freeze_disks, keep_down};
use super::snapshots::overflow;
use crate::identity::name;
use crate::plan::Sickness;
use crate::probes::liveness::{self, BOUND};
use crate::probes::sound_majority::{self, FAULT_TIME, Rate};
use crate::probes::write_lock;
use crate::trace::{note, require};
use crate::workloads::{Client, counter};
use crate::world::world;
use crate::{kernel, rng};

/// How often a slow disk answers.
const SLOW_DISK_PERIOD: Duration = Duration::from_secs(1);
/// Another voter leads this long after the leader's disk began to hang or to be slow.
const HANDOVER_TIME: Duration = Duration::from_secs(5);
/// Longer than it takes to notice a suspended client.
const IDLE_TIME: Duration = Duration::from_secs(4);

impl Sickness {
    pub fn inject(self) {
        if !is_healthy() {
            return;
        }
        note!("SICKNESS {self:?}");
        let leader = world().leader();
        let follower =
            (leader + rng::within(1..=world().plan.machines - 1)) % world().plan.machines;
        let period = rng::pick(&[SLOW_DISK_PERIOD, FAULT_TIME + HANDOVER_TIME]);
        match self {
            Sickness::DelayedSnapshot => delay_snapshot(leader, follower),
            Sickness::FollowerDisk => slow_disk(follower, period, Duration::ZERO),
            Sickness::LeaderDisk => slow_disk(leader, period, HANDOVER_TIME),
            Sickness::AllDisks => slow_all_disks(leader),
            Sickness::SuspendedClient => {
                suspend_client(rng::pick(&[(leader, follower), (follower, leader)]))
            }
        }
        world().count("sicknesses");
        liveness::check();
    }
}

fn slow_disk(sick: usize, period: Duration, grace: Duration) {
    let before = Rate::measure(sick);
    scope(|threads| {
        threads.spawn(|| freeze_disks(&[sick], period, grace + FAULT_TIME));
        before.check_kept(grace, || sound_majority::check_named(sick));
    });
}

/// A follower returns after a purge, while a read transaction keeps the leader from sending it a
/// snapshot.
fn delay_snapshot(leader: usize, sick: usize) {
    let before = Rate::measure(sick);
    let reader = world().call(leader, BOUND, |node| async move {
        let reader = node.session(SessionOptions::default()).ok()?;
        reader.execute("BEGIN", ()).await.ok()?;
        reader.execute("SELECT n FROM counter", ()).await.ok().map(|_| reader)
    });
    keep_down(&[sick], false, || (0..2).for_each(|_| overflow()));
    world().wait_until(BOUND, || world().status(sick).is_some());
    before.check_kept(Duration::ZERO, || {
        let applied = |machine| world().status(machine).map(|status| status.applied_index);
        if applied(sick) < world().status(leader).map(|status| status.purged_index) {
            sound_majority::check_named(sick);
        }
    });
    world().call(leader, BOUND, |_| async move { drop(reader) });
}

fn slow_all_disks(leader: usize) {
    let term = || world().status(leader).map(|status| status.term);
    let (all, before) = (world().all().collect::<Vec<_>>(), term());
    // A transaction with three chunks is four entries, and each takes over two periods to commit.
    let time = FAULT_TIME * 2;
    let commits = scope(|threads| {
        threads.spawn(|| freeze_disks(&all, SLOW_DISK_PERIOD, time));
        sound_majority::count_commits(&all, time)
    });
    require!(term() == before, "disks that are all slow caused an election");
    require!(commits > 0, "nothing was committed while all disks were slow");
}

/// A client process of the node on `holder` keeps the lock while it is idle, and loses it when it
/// is suspended. Its calls are made in the owner; only its answers to pings come from its process.
fn suspend_client((holder, writer): (usize, usize)) {
    let (ping, pings) = mpsc::channel();
    let probe = ClientProbe::new(1, move || _ = ping.send(()));
    let answers = std::sync::Arc::downgrade(&probe);
    let client = kernel::spawn(1_000_000, 0, move || {
        pings.iter().filter_map(|()| answers.upgrade()).for_each(|probe| probe.answered());
    });
    for is_suspended in [false, true] {
        let ((ready, is_ready), probe) = (mpsc::channel(), probe.clone());
        let before_commit = async move {
            _ = ready.send(());
            tokio::time::sleep(IDLE_TIME).await;
        };
        let transaction = move |node| async move {
            let client = Client::new(holder, client_handle(&node, probe)?);
            counter::increment_with_lock(&client, BOUND / 3, before_commit).await.ok()
        };
        let has_committed = scope(|threads| {
            let transaction = threads.spawn(|| world().call(holder, BOUND, transaction).flatten());
            require!(is_ready.recv_timeout(BOUND).is_ok(), "the client did not get the lock");
            if is_suspended {
                kernel::settle();
                kernel::pause(client);
                note!("FAULT a client of {} is suspended", name(holder));
            }
            write_lock::check_released(writer, !is_suspended);
            transaction.join().expect("no panic").is_some()
        });
        require!(
            has_committed != is_suspended,
            "committed: {has_committed}; suspended: {is_suspended}"
        );
    }
    sleep(FAULT_TIME);
    sound_majority::check_named(holder);
    kernel::resume(client);
}
