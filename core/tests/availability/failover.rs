//! Failover time when the leader is killed, closed or suspended. Three processes each run one node
//! and write continuously.
//!
//! Each of them runs [`child_node`]. The bounds here are generous, since other machines are slow
//! and loaded; `make long-test-failover` repeats everything often, and prints what was measured.

#![cfg(unix)]

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorumlite::{Consistency, Node, Statement, WriteOptions, params};
use rustix::process::Signal;

use crate::support::process::{self, Process, Processes, now};
use crate::support::proxy::Proxy;
use crate::support::{eventually, eventually_sync, free_address, integer, member, query};

const MEMBER: &str = "failover::child_node";
/// In each process.
const WRITERS: usize = 22;
/// How long the writers run before the first fault.
const WARM_UP: Duration = Duration::from_millis(300);

// ---- the child ---------------------------------------------------------------------------------

/// One write, and the code of its error if it failed.
struct Call {
    begun: u64,
    ended: u64,
    failed: Option<String>,
}

type Calls = Arc<Mutex<Vec<Call>>>;

/// The entry point of the child process, not a test.
#[test]
fn child_node() {
    let Some(config) = process::setup() else { return };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let node = runtime.block_on(Node::open(config)).expect("the child opens");
    let id = node.status().expect("a status").node_id;
    let table = "CREATE TABLE IF NOT EXISTS t(writer TEXT, seq INTEGER)";
    runtime.block_on(node.execute(table, ())).expect("the table");
    let calls = Calls::default();
    for w in 0..WRITERS {
        runtime.spawn(write(node.clone(), format!("{id}-{w}"), calls.clone()));
    }
    process::serve(|order| match order {
        ["state"] => node.status().expect("a status").state.to_owned(),
        ["has-leader"] => node.status().expect("a status").leader_id.is_some().to_string(),
        ["write", timeout] => {
            let timeout = Some(Duration::from_millis(timeout.parse().expect("a time")));
            let options = WriteOptions { timeout, ..Default::default() };
            let write = Statement::from("INSERT INTO t VALUES ('asked', 0)");
            let written = runtime.block_on(node.execute_with(write, options));
            written.map_or_else(|e| format!("{:?}", e.kind()), |_| "written".to_owned())
        }
        ["read"] => {
            let count = "SELECT count(*) FROM t";
            let read = |consistency| runtime.block_on(query(&node, count, consistency));
            let own = read(Consistency::Session).expect("a read of its own writes");
            let any = read(Consistency::None).expect("a read of what there is");
            format!("{} {}", integer(&own), integer(&any))
        }
        ["report", from] => report(&calls, from.parse().expect("a time"), u64::MAX),
        ["close"] => {
            let closing = now();
            runtime.block_on(node.close()).expect("it closes");
            report(&calls, 0, closing)
        }
        _ => panic!("what is {order:?}?"),
    });
}

async fn write(node: Node, writer: String, calls: Calls) {
    for seq in 0_i64.. {
        let begun = now();
        let written = node.execute("INSERT INTO t VALUES (?, ?)", params![writer.as_str(), seq]);
        let failed = written.await.err().map(|e| e.code().as_str().to_owned());
        let closed = failed.as_deref() == Some("CLOSED");
        calls.lock().expect("no panic").push(Call { begun, ended: now(), failed });
        if closed {
            return;
        }
    }
}

/// Summarizes calls started between `from` and `until`: the time of the first success, the maximum
/// latency in microseconds, and the error codes.
fn report(calls: &Calls, from: u64, until: u64) -> String {
    let calls = calls.lock().expect("no panic");
    let calls: Vec<_> = calls.iter().filter(|c| (from..until).contains(&c.begun)).collect();
    let good = calls.iter().filter(|call| call.failed.is_none());
    let first = good.map(|call| call.ended).min().unwrap_or(0);
    let longest = calls.iter().map(|call| call.ended - call.begun).max().unwrap_or(0);
    // `CLOSED` means that the call never started.
    let failed = calls.iter().filter_map(|call| call.failed.as_deref());
    let failed: Vec<_> = failed.filter(|code| *code != "CLOSED").collect();
    format!("{first} {longest} {}", failed.join(","))
}

// ---- the parent --------------------------------------------------------------------------------

/// A summary of one process's writes.
#[derive(Debug)]
struct CallSummary {
    /// The time of the first success, or 0.
    first: u64,
    longest: Duration,
    failed: Vec<String>,
}

impl Process {
    fn seen(&mut self, order: &str) -> CallSummary {
        let answer = self.ask(order);
        let [first, longest, failed] = answer.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{answer:?} is no report")
        };
        let number = |text: &str| text.parse::<u64>().expect("a number");
        CallSummary {
            first: number(first),
            longest: Duration::from_micros(number(longest)),
            failed: failed.split(',').filter(|f| !f.is_empty()).map(str::to_owned).collect(),
        }
    }
}

impl Processes {
    /// Waits until writes succeed on all running nodes. Returns the time from `from` to the first
    /// success, and the results of all calls since `since`.
    fn wait_for_progress(&mut self, since: u64, from: u64) -> (Duration, Vec<CallSummary>) {
        let first = |process: &mut Process| {
            eventually_sync("writes flow again", || {
                Some(process.seen(&format!("report {from}")).first).filter(|first| *first > 0)
            })
        };
        let first = self.others().map(first).min().expect("some run");
        let seen = self.others().map(|process| process.seen(&format!("report {since}"))).collect();
        (Duration::from_micros(first - from), seen)
    }
}

/// The default number of rounds: enough that one is likely to be undisturbed by other load.
const DEFAULT_ROUNDS: usize = 3;

fn rounds() -> usize {
    let rounds = std::env::var("QUORUMLITE_FAILOVERS").ok();
    rounds.map_or(DEFAULT_ROUNDS, |rounds| rounds.parse().expect("a number of rounds"))
}

fn longest(seen: &[CallSummary]) -> Duration {
    seen.iter().map(|seen| seen.longest).max().unwrap_or_default()
}

fn assert_no_failure(seen: &[CallSummary]) {
    assert!(seen.iter().all(|seen| seen.failed.is_empty()), "calls have failed: {seen:?}");
}

/// Prints the times and asserts that the median is below `bound` and the maximum below twice that.
/// With few rounds, only the minimum is checked.
fn check(what: &str, mut times: Vec<Duration>, bound: Duration) {
    times.sort();
    let middle = times[times.len() / 2];
    let most = times[times.len() - 1];
    println!("{what}: {middle:?} at the median of {}, {most:?} at worst", times.len());
    assert!(times[0] < bound, "{what}: {times:?}");
    assert!(
        times.len() <= DEFAULT_ROUNDS || middle < bound && most < 2 * bound,
        "{what}: {times:?}"
    );
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn writes_resume_quickly_after_the_leader_is_killed() {
    let mut all = Processes::start(MEMBER, 3);
    let mut pauses = Vec::new();
    let mut waits = Vec::new();
    for _ in 0..rounds() {
        let leader = all.leader();
        let since = now();
        std::thread::sleep(WARM_UP);
        let killed = now();
        all.kill(leader);
        let (pause, seen) = all.wait_for_progress(since, killed);
        assert_no_failure(&seen);
        pauses.push(pause);
        waits.push(longest(&seen));
        all.open(leader);
    }
    check("the longest call around a SIGKILL", waits, Duration::from_secs(2));
    // Waiting for the lease and an election timeout would take at least 1.2 s.
    check("from SIGKILL to the next write", pauses, Duration::from_secs(1));
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_rolling_restart_fails_no_call() {
    let mut all = Processes::start(MEMBER, 3);
    let mut waits = Vec::new();
    for i in (0..3).cycle().take(3 * rounds().div_ceil(DEFAULT_ROUNDS)) {
        let since = now();
        std::thread::sleep(WARM_UP);
        let mut closed = all.members[i].take().expect("it runs");
        let own = closed.seen("close");
        drop(closed);
        all.open(i);
        let (_, mut seen) = all.wait_for_progress(since, now());
        seen.push(own);
        assert_no_failure(&seen);
        waits.push(longest(&seen));
    }
    check("the longest call around a restart", waits, Duration::from_secs(2));
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_call_in_flight_fails_over_when_its_leader_is_suspended() {
    let mut all = Processes::start(MEMBER, 3);
    let mut waits = Vec::new();
    for _ in 0..rounds() {
        let leader = all.leader();
        let since = now();
        std::thread::sleep(WARM_UP);
        let suspended = all.members[leader].take().expect("it runs");
        suspended.signal(Signal::STOP);
        let (_, seen) = all.wait_for_progress(since, now());
        assert_no_failure(&seen);
        waits.push(longest(&seen));
        suspended.signal(Signal::CONT);
        let resumed = all.members[leader].insert(suspended);
        eventually_sync("it hears of the next leader", || {
            (resumed.ask("state") == "follower").then_some(())
        });
    }
    // An unanswered request would time out after 5 s.
    check("the longest call around a SIGSTOP", waits, Duration::from_secs(4));
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn five_nodes_survive_any_two_kills() {
    let mut all = Processes::start(MEMBER, 5);
    // The leader and another one, then two others.
    for second in [1, 2] {
        let leader = all.leader();
        let first = if second == 1 { leader } else { (leader + 1) % 5 };
        let since = now();
        std::thread::sleep(WARM_UP);
        let killed = now();
        all.kill(first);
        all.kill((leader + second) % 5);
        let (_, seen) = all.wait_for_progress(since, killed);
        assert_eq!(seen.len(), 3);
        assert_no_failure(&seen);
        all.open(first);
        all.open((leader + second) % 5);
    }
    all.wait_for_progress(now(), now());
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_minority_node_reports_it_and_serves_reads_until_quorum_returns() {
    let mut all = Processes::start(MEMBER, 3);
    let leader = all.leader();
    let left = (leader + 1) % 3;
    all.wait_for_progress(now(), now());
    all.kill(leader);
    all.kill((leader + 2) % 3);
    let alone = all.members[left].as_mut().expect("it runs");
    // An earlier write may be sent to the dead leader, and then its outcome is unknown instead.
    eventually_sync("the loss of the leader", || {
        (alone.ask("has-leader") == "false").then_some(())
    });
    let asked = Instant::now();
    assert_eq!(alone.ask("write 1500"), "Unavailable");
    assert!(asked.elapsed() < Duration::from_secs(5), "{:?}", asked.elapsed());
    let read = alone.ask("read");
    assert!(read.split(' ').all(|count| count.parse::<i64>().is_ok_and(|n| n > 0)), "{read}");
    all.open(leader);
    all.wait_for_progress(now(), now());
    assert_eq!(all.members[left].as_mut().expect("it runs").ask("write 20000"), "written");
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn only_the_failure_of_the_leader_makes_others_wait() {
    let mut all = Processes::start(MEMBER, 3);
    let mut waits = Vec::new();
    for _ in 0..rounds() {
        let leader = all.leader();
        let follower = (leader + 1) % 3;
        let since = now();
        std::thread::sleep(WARM_UP);
        let suspended = all.members[follower].take().expect("it runs");
        suspended.signal(Signal::STOP);
        // Longer than it takes to be elected.
        std::thread::sleep(Duration::from_secs(2));
        suspended.signal(Signal::CONT);
        drop(suspended);
        std::thread::sleep(WARM_UP);
        let (_, seen) = all.wait_for_progress(since, now());
        assert_no_failure(&seen);
        waits.push(longest(&seen));
        all.open(follower);
        assert_eq!(all.leader(), leader, "it goes on leading");
    }
    check("the longest call around a follower's end", waits, Duration::from_secs(1));
}

/// The proxies hide the leader's exit from the other nodes.
#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_closing_leader_transfers_leadership() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let pauses = runtime.block_on(close_leaders());
    check("the longest call around close()", pauses, Duration::from_secs(1));
}

async fn close_leaders() -> Vec<Duration> {
    let dir = tempfile::tempdir().expect("a directory");
    let listens: Vec<_> = (0..3).map(|_| free_address()).collect();
    let mut proxies = Vec::new();
    for listen in &listens {
        proxies.push(Proxy::start(listen.clone()).await);
    }
    let open = |i: usize| {
        let join: &[&str] = if i == 0 { &[] } else { &[proxies[0].address()] };
        let config = member(dir.path(), &format!("n{i}"), &listens[i], join);
        Node::open(config.advertise(proxies[i].address()))
    };
    let mut nodes = Vec::new();
    for i in 0..3 {
        nodes.push(open(i).await.expect("a node opens"));
    }
    nodes[0].execute("CREATE TABLE t(a)", ()).await.expect("a table");
    let mut pauses = Vec::new();
    for _ in 0..rounds() {
        let leads = |node: &Node| node.status().is_ok_and(|status| status.state == "leader");
        let leader = eventually("a leader", || async { nodes.iter().position(leads) }).await;
        let other = nodes[(leader + 1) % 3].clone();
        let closing = tokio::spawn({
            let node = nodes[leader].clone();
            async move { node.close().await }
        });
        let mut longest = Duration::ZERO;
        let began = Instant::now();
        // Longer than a lease, and the wait for the election after it.
        while began.elapsed() < Duration::from_secs(2) {
            let write = Instant::now();
            other.execute("INSERT INTO t VALUES (1)", ()).await.expect("a write");
            longest = longest.max(write.elapsed());
        }
        pauses.push(longest);
        closing.await.expect("no panic").expect("it closes");
        nodes[leader] = open(leader).await.expect("it opens again");
    }
    for node in nodes {
        node.close().await.expect("a node closes");
    }
    pauses
}
