//! Three processes commit transactions continuously, while one of them is slow or hangs.
//!
//! The bounds here are generous, since other machines are slow and loaded.
//! `make long-test-slow-member` measures for longer, prints the results and applies the documented
//! bounds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite::{Config, Node, SessionOptions};
use quorumlite_base::error::WireError;
use rustix::process::Signal;

use crate::support::freezable_disk::FreezableDisk;
use crate::support::process::{self, Process, Processes};
use crate::support::sessions::{connect_with, fails, run};
use crate::support::{TEST_TIMEOUT, eventually_sync};

const MEMBER: &str = "slow_members::child_node";
const WRITERS: usize = 2;
/// How often a slow disk and a hanging one answer.
const SLOW: Duration = Duration::from_secs(1);
const HANGING: Duration = Duration::from_secs(120);

/// The entry point of the child process, not a test.
#[test]
fn child_node() {
    let Some(config) = process::setup() else { return };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(Node::open(Config::max_log_bytes(config, 1 << 20))).unwrap();
    let options = SessionOptions { idle_timeout: 10 * TEST_TIMEOUT, ..Default::default() };
    let session = runtime.block_on(connect_with(&node, options));
    let commits = Arc::<AtomicU64>::default();
    let is_writing = Arc::<AtomicBool>::default();
    process::serve(|command| {
        let sql = command[1..].join(" ");
        let status = node.status().unwrap();
        match command[0] {
            "state" => return status.state.to_owned(),
            "term" => return status.term.to_string(),

            "commits" => return commits.load(Ordering::Relaxed).to_string(),
            "status" => return format!("{status:?}"),
            "not_serving" => return status.not_serving.unwrap_or_default(),
            "problems" => {
                let problem = |m: quorumlite::Member| {
                    let problem = if m.reachable == Some(false) {
                        "unreachable".to_owned()
                    } else {
                        m.problem?
                    };
                    Some(format!("{}: {problem}", m.node_id))
                };
                return status.members.into_iter().filter_map(problem).collect();
            }
            "can_stop" => {
                runtime.block_on(node.members()).unwrap();
                return node.status().unwrap().can_stop.to_string();
            }
            // The encoded code also tells the cause of a conflict.
            "fail" => return WireError::from(&runtime.block_on(fails(&session, &sql))).code,
            "execute" => _ = runtime.block_on(node.execute(sql, ())).unwrap(),
            "run" => runtime.block_on(run(&session, &sql)),

            "write" if !is_writing.swap(true, Ordering::Relaxed) => {
                for _ in 0..WRITERS {
                    runtime.spawn(write(node.clone(), commits.clone()));
                }
            }
            other => panic!("unknown command {other}"),
        }
        String::new()
    });
}

/// Writes as a driver does by default: the transaction takes the lock at its first write.
async fn write(node: Node, commits: Arc<AtomicU64>) {
    loop {
        let Ok(session) = node.session(SessionOptions::default()) else { return };
        'session: loop {
            for sql in ["BEGIN", "UPDATE counter SET n = n + 1", "COMMIT"] {
                if session.execute(sql, ()).await.is_err() {
                    break 'session;
                }
            }
            commits.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The seconds for which rates are measured, if the documented bounds apply.
fn benchmark_seconds() -> Option<u64> {
    Some(std::env::var("QUORUMLITE_SLOW_MEMBER_SECONDS").ok()?.parse().expect("seconds"))
}

fn check_time(what: &str, took: Duration, documented: Duration) {
    println!("{what}: {took:.1?}");
    assert!(took < documented * if benchmark_seconds().is_some() { 1 } else { 4 }, "{what}");
}

/// `n1` leads. Fields drop in order, so the processes end before their disks are unmounted.
struct Cluster {
    all: Processes,
    disks: Vec<FreezableDisk>,
}

impl Cluster {
    /// The members `with_disks` each get a disk of their own. `None` if that is not possible.
    fn start(with_disks: &[usize]) -> Option<Cluster> {
        let mut all = Processes::prepare(MEMBER, 3);
        let mount = |i: &usize| FreezableDisk::mount(all.dir.path().join(format!("n{}", i + 1)));
        let disks = with_disks.iter().map(mount).collect::<Option<_>>()?;
        for i in 0..3 {
            all.open(i);
        }
        assert_eq!(all.leader(), 0);
        let mut cluster = Cluster { all, disks };
        cluster.ask(
            0,
            "run CREATE TABLE t(v); CREATE TABLE counter(n); INSERT INTO counter VALUES (0)",
        );
        Some(cluster)
    }

    fn ask(&mut self, i: usize, command: &str) -> String {
        self.all.members[i].as_mut().expect("it runs").ask(command)
    }

    fn number(&mut self, i: usize, command: &str) -> u64 {
        self.ask(i, command).parse().unwrap()
    }

    fn start_writing(&mut self) {
        (0..3).for_each(|i| _ = self.ask(i, "write"));
        self.wait_for_commits(&[0, 1, 2]);
    }

    fn wait_for_commits(&mut self, members: &[usize]) {
        for &i in members {
            let before = self.number(i, "commits");
            let began = Instant::now();
            while self.number(i, "commits") == before {
                assert!(began.elapsed() < TEST_TIMEOUT, "no commit: {}", self.ask(i, "status"));
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }

    /// The commits of `members` in one measuring period.
    fn rate(&mut self, members: [usize; 2]) -> f64 {
        let mut total = || members.map(|i| self.number(i, "commits")).iter().sum::<u64>();
        let before = total();
        std::thread::sleep(Duration::from_secs(benchmark_seconds().unwrap_or(2)));
        (total() - before) as f64
    }

    /// Checks that `sound` report the third member, and then have their rate again. A frozen file
    /// system also blocks the threads that write to shared memory, so that member may seem behind
    /// or unreachable, and may keep the write lock until its lease ends.
    fn check_sound(&mut self, what: &str, sound: [usize; 2], before: f64, third: &str) {
        let began = Instant::now();
        self.wait_for_problem(sound, third);
        self.wait_for_commits(&sound);
        check_time(&format!("{what}: the others report it"), began.elapsed(), 10 * SLOW);
        let share = self.rate(sound) / before;
        println!("{what}: the others keep {share:.2} of their rate");
        assert!(share >= if benchmark_seconds().is_some() { 0.8 } else { 0.25 }, "{what}: {share}");
    }

    fn wait_for_problem(&mut self, observers: [usize; 2], problem: &str) {
        for i in observers {
            eventually_sync(problem, || self.ask(i, "problems").contains(problem).then_some(()));
        }
    }

    fn check_recovery(&mut self) {
        self.wait_for_commits(&[0, 1, 2]);
        for i in 0..3 {
            eventually_sync("no problem", || self.ask(i, "problems").is_empty().then_some(()));
        }
    }
}

fn check_follower_disk(what: &str, period: Duration) {
    let Some(mut cluster) = Cluster::start(&[2]) else { return };
    cluster.start_writing();
    let before = cluster.rate([0, 1]);
    let frozen = cluster.disks[0].freeze(period);
    cluster.check_sound(what, [0, 1], before, "n3: ");
    drop(frozen);
    cluster.check_recovery();
}

fn check_leader_disk(what: &str, period: Duration) {
    let Some(mut cluster) = Cluster::start(&[0]) else { return };
    cluster.start_writing();
    let before = cluster.rate([1, 2]);
    let frozen = cluster.disks[0].freeze(period);
    let began = Instant::now();
    eventually_sync("another leader", || (1..3).find(|i| cluster.ask(*i, "state") == "leader"));
    check_time(&format!("{what}: another voter leads"), began.elapsed(), Duration::from_secs(5));
    cluster.wait_for_commits(&[1, 2]);
    cluster.check_sound(what, [1, 2], before, "n1: ");
    let began = Instant::now();
    cluster.ask(0, "state");
    check_time(&format!("{what}: its status answers"), began.elapsed(), 2 * SLOW);
    drop(frozen);
    cluster.check_recovery();
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_follower_with_a_slow_disk_does_not_slow_the_others() {
    check_follower_disk("a follower's disk answers once a second", SLOW);
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_leader_whose_disk_hangs_is_replaced() {
    check_leader_disk("the leader's disk hangs", HANGING);
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_suspended_client_loses_the_write_lock_but_an_idle_one_keeps_it() {
    let Some(mut cluster) = Cluster::start(&[]) else { return };
    let mut client = Process::start(MEMBER, &cluster.all.setup(1));
    let insert = |value| format!("run BEGIN IMMEDIATE; INSERT INTO t VALUES ({value})");
    client.ask(&insert(1));
    std::thread::scope(|threads| {
        threads.spawn(|| cluster.ask(2, &format!("{}; COMMIT", insert(2))));
        // Longer than it takes to notice a suspension.
        std::thread::sleep(Duration::from_millis(3500));
        client.ask("run COMMIT");
    });
    // The waiter is on another node, and then on the client's own.
    for waiter in [2, 1] {
        client.ask(&insert(3));
        client.signal(Signal::STOP);
        let began = Instant::now();
        cluster.ask(waiter, &format!("{}; COMMIT", insert(4)));
        check_time(
            "a client is suspended: a writer waits",
            began.elapsed(),
            Duration::from_secs(3),
        );
        cluster.wait_for_problem([waiter, 1], &format!("n2: its client process {}", client.pid()));
        client.signal(Signal::CONT);
        assert_eq!(client.ask("fail COMMIT"), "COMMIT_CONFLICT");
    }
    eventually_sync("no problem", || cluster.ask(1, "problems").is_empty().then_some(()));
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_follower_whose_disk_hangs_does_not_slow_the_others() {
    check_follower_disk("a follower's disk hangs", HANGING);
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn the_writes_of_a_follower_with_a_slow_disk_do_not_slow_the_others() {
    let Some(mut cluster) = Cluster::start(&[2]) else { return };
    (0..2).for_each(|i| _ = cluster.ask(i, "write"));
    let frozen = cluster.disks[0].freeze(SLOW);
    cluster.wait_for_problem([0, 1], "n3: ");
    let before = cluster.rate([0, 1]);
    cluster.ask(2, "write");
    cluster.check_sound("a slow follower begins to write", [0, 1], before, "n3: ");
    drop(frozen);
    cluster.check_recovery();
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_leader_with_a_slow_disk_is_replaced() {
    check_leader_disk("the leader's disk answers once a second", SLOW);
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn an_idle_leader_whose_disk_hangs_is_replaced_when_a_single_write_arrives() {
    let Some(mut cluster) = Cluster::start(&[0]) else { return };
    // Until then the leader has writes of its own to finish.
    std::thread::sleep(Duration::from_secs(8));
    let _frozen = cluster.disks[0].freeze(HANGING);
    let began = Instant::now();
    cluster.ask(1, "execute INSERT INTO t VALUES (1)");
    check_time("an idle leader's disk hangs: a write waits", began.elapsed(), 5 * SLOW);
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn disks_that_are_all_slow_cause_no_election() {
    let Some(mut cluster) = Cluster::start(&[0, 1, 2]) else { return };
    cluster.start_writing();
    let term = cluster.ask(0, "term");
    let frozen: Vec<_> = cluster.disks.iter().map(|disk| disk.freeze(SLOW)).collect();
    cluster.wait_for_problem([1, 2], "n1: its disk is slow or hangs");
    for _ in 0..2 {
        cluster.wait_for_commits(&[0, 1, 2]);
    }
    drop(frozen);
    cluster.check_recovery();
    assert_eq!(cluster.ask(0, "term"), term);
    // This may cause an election, because a frozen file system can block all threads of the leader.
    let frozen: Vec<_> = cluster.disks.iter().map(|disk| disk.freeze(HANGING)).collect();
    // Longer than a handover takes.
    std::thread::sleep(Duration::from_secs(8));
    drop(frozen);
    cluster.check_recovery();
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_voter_cannot_stop_while_the_disk_of_an_idle_one_hangs() {
    let Some(mut cluster) = Cluster::start(&[1]) else { return };
    eventually_sync("it can stop", || (cluster.ask(2, "can_stop") == "true").then_some(()));
    let _frozen = cluster.disks[0].freeze(HANGING);
    assert_eq!([2, 1].map(|i| cluster.ask(i, "can_stop")), ["false", "true"]);
    let says_so = || cluster.ask(1, "not_serving").contains("disk").then_some(());
    eventually_sync("it reports that it does not serve", says_so);
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_holder_whose_disk_hangs_loses_the_write_lock() {
    for holder in [0, 2] {
        let Some(mut cluster) = Cluster::start(&[holder]) else { return };
        cluster.ask(holder, "run BEGIN IMMEDIATE; UPDATE counter SET n = n + 1");
        let frozen = cluster.disks[0].freeze(HANGING);
        let began = Instant::now();
        cluster.ask(1, "run BEGIN IMMEDIATE; UPDATE counter SET n = n + 1; COMMIT");
        check_time("the holder's disk hangs: a writer waits", began.elapsed(), 6 * SLOW);
        drop(frozen);
        assert_eq!(cluster.ask(holder, "fail COMMIT"), "COMMIT_CONFLICT");
    }
}
