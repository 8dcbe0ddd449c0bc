//! One slow or hanging member on an otherwise healthy and idle cluster. The sound majority must
//! keep committing, and must name that member.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::thread::{scope, sleep};
use std::time::Duration;

use quorumlite::{Node, Session, SessionOptions, simulation};
use quorumlite_cluster::Channel;
use quorumlite_pages::MAIN;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Change, Commit, Lock, Open, Reply, Request};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::admin::is_healthy;
use super::links::isolate_during;
use super::processes::{freeze_disks, keep_down};
use super::progress;
use super::snapshots::overflow;
use crate::identity::name;
use crate::plan::Sickness;
use crate::probes::liveness::{self, BOUND};
use crate::probes::sound_majority::{self, FAULT_TIME, Rate};
use crate::probes::write_lock;
use crate::rng;
use crate::trace::{broken, note, require};
use crate::world::world;

/// How often a slow disk answers.
const SLOW_DISK_PERIOD: Duration = Duration::from_secs(1);
/// A follower whose disk answers this often could delay the others in each period.
const UNEVEN_DISK_PERIOD: Duration = Duration::from_millis(400);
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
            Sickness::LongReads => read_beside_snapshots(follower),
            Sickness::FollowerDisk if rng::one_in(3) => uneven_disk(follower),
            Sickness::FollowerDisk => slow_disk(follower, period, Duration::ZERO),
            Sickness::LeaderDisk => slow_disk(leader, period, HANDOVER_TIME),
            Sickness::AllDisks => slow_all_disks(leader),
            Sickness::BusyFollowerDisk => progress::slow_busy_follower(follower),
            Sickness::IdleLeaderDisk => progress::freeze_idle_leader(leader),
            Sickness::FollowerPackets => progress::lose_large_packets(|| follower),
            Sickness::LeaderPackets => progress::lose_large_packets(|| world().leader()),
            Sickness::LostGrant => progress::lose_grant(leader, follower),
            Sickness::SlowLinks => progress::commit_over_slow_links(leader, follower),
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

/// The others need not name a member that is only this slow.
fn uneven_disk(sick: usize) {
    let before = Rate::measure(sick);
    scope(|threads| {
        threads.spawn(|| freeze_disks(&[sick], UNEVEN_DISK_PERIOD, FAULT_TIME));
        before.check_kept(Duration::ZERO, || ());
    });
}

/// `away` and the devices return after a purge, while every member has a read transaction open.
/// They must catch up, and every transaction must keep its snapshot.
fn read_beside_snapshots(away: usize) {
    let read = |session: Session| async move {
        let sql = "SELECT n, (SELECT sum(length(bytes)) FROM ballast) FROM counter";
        session.execute(sql, ()).await.ok().map(|result| (result.rows().clone(), session))
    };
    let begin = move |node: Node| async move {
        let options = SessionOptions { idle_timeout: Duration::MAX, ..Default::default() };
        let session = node.session(options).ok()?;
        session.execute("BEGIN", ()).await.ok()?;
        read(session).await
    };
    let readers: Vec<_> = (world().all())
        .filter_map(|machine| Some((machine, world().call(machine, BOUND, begin)??)))
        .collect();
    let devices: Vec<_> = world().devices().collect();
    keep_down(&devices, false, || isolate_during(away, || (0..2).for_each(|_| overflow())));
    liveness::check_on(&[&[away], &devices[..]].concat());
    for (machine, (before, session)) in readers {
        let now =
            world().call(machine, BOUND, move |_| async move { Some(read(session).await?.0) });
        require!(
            now == Some(Some(before)),
            "a transaction on {} has lost its snapshot",
            name(machine)
        );
    }
}

fn slow_all_disks(leader: usize) {
    let term = || world().status(leader).map(|status| status.term);
    let all = world().all().collect::<Vec<_>>();
    let before = term();
    let applied = || world().status(leader).map_or(0, |status| status.applied_index);
    let time = FAULT_TIME * 2;
    let start = applied();
    // A checkpoint takes many periods of such a disk, so the callers may time out meanwhile.
    let end = scope(|threads| {
        threads.spawn(|| freeze_disks(&all, SLOW_DISK_PERIOD, time));
        threads.spawn(|| sound_majority::count_commits(&all, time));
        sleep(time);
        applied()
    });
    require!(term() == before, "disks that are all slow caused an election");
    require!(end > start + 1, "nothing was committed while all disks were slow");
}

/// The node's end of the connection of a client process.
struct Pipe(UnboundedReceiver<Request>, mpsc::Sender<Reply>);

impl Channel for Pipe {
    async fn receive(&mut self) -> Option<Request> {
        self.0.recv().await
    }

    async fn send(&mut self, reply: Reply) {
        _ = self.1.send(reply);
    }
}

/// A client process of the node on `holder` keeps the write lock while it is idle, and loses it
/// when it is suspended.
fn suspend_client((holder, writer): (usize, usize)) {
    let (requests, received) = unbounded_channel();
    let (replies, answers) = mpsc::channel();
    let is_stopped = Arc::new(AtomicBool::new(false));
    let flag = is_stopped.clone();
    world().call(holder, BOUND, |node| async move {
        let stopped = move || flag.load(Relaxed).then_some(1);
        simulation::core(&node).map(|core| core.databases.serve(Pipe(received, replies), stopped))
    });
    let call = |call| {
        _ = requests.send(Request { timeout_ms: BOUND.as_millis() as u64, call: Some(call) });
        answers.recv_timeout(BOUND).unwrap_or_else(|_| broken!("a client gets no answer"))
    };
    call(Call::Open(Open { database: MAIN.to_owned(), ..Open::default() }));
    for is_suspended in [false, true] {
        let lock = Lock { is_early: false, wait_us: BOUND.as_micros() as u64 };
        let head = call(Call::Lock(lock)).grant.and_then(|grant| grant.head);
        let head = head.unwrap_or_else(|| broken!("the client did not get the lock"));
        if is_suspended {
            note!("FAULT a client of {} is suspended", name(holder));
            is_stopped.store(true, Relaxed);
        }
        let has_committed = scope(|threads| {
            threads.spawn(|| write_lock::check_released(writer, !is_suspended));
            sleep(if is_suspended { FAULT_TIME } else { IDLE_TIME });
            if is_suspended {
                sound_majority::check_named(holder);
            }
            let database = MAIN.to_owned();
            let base_version = head.version;
            let change = Some(Change { database, base_version, ..Change::default() });
            call(Call::Commit(Commit { change, ..Commit::default() })).failure.is_none()
        });
        require!(
            has_committed != is_suspended,
            "committed: {has_committed}; suspended: {is_suspended}"
        );
    }
}
