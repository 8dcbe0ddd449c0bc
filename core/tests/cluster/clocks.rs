//! Wrong clocks: log time, the warnings, and leases.

use std::time::{SystemTime, UNIX_EPOCH};

use quorumlite::{Config, ErrorKind, FeedOptions, Node, ProblemCode};

use crate::support::{equal_content, eventually, free_address, member};

const YEAR_US: i64 = 365 * 24 * 3600 * 1_000_000;

async fn create(node: &Node) {
    node.execute("CREATE TABLE t(v)", ()).await.expect("a table");
    node.create_feed("f", FeedOptions::default()).await.expect("a feed");
}

/// The log time of a new write, in seconds.
async fn written(node: &Node) -> i64 {
    node.execute("INSERT INTO t VALUES (1)", ()).await.expect("a write");
    let commits = node.read_feed("f", None, None).await.expect("the feed");
    seconds(commits.last().expect("a commit").time)
}

fn seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).expect("after 1970").as_secs() as i64
}

fn now() -> i64 {
    seconds(SystemTime::now())
}

#[tokio::test(flavor = "multi_thread")]
async fn time_that_ran_ahead_can_be_reset() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = || Config::new(dir.path());
    let ahead = config().pretended_clock_us(10 * YEAR_US);
    let node = Node::open(ahead).await.expect("it opens");
    create(&node).await;
    let future = written(&node).await;
    assert!(future > now() + 300_000_000, "{future}");
    let error = node.reset_clock(None).await.expect_err("nothing to reset, by this clock");
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"));
    node.close().await.expect("it closes");

    let node = Node::open(config()).await.expect("it opens");
    assert!(written(&node).await >= future, "never back by itself");
    let warning =
        node.status().expect("a status").problem(ProblemCode::ClockSkew).expect("a warning");
    assert!(warning.contains("reset_clock()"), "{warning}");
    node.reset_clock(None).await.expect("it goes back");
    assert_eq!(node.status().expect("a status").problem(ProblemCode::ClockSkew), None);
    assert!((written(&node).await - now()).abs() < 60);
    node.close().await.expect("it closes");
    // The reset persists.
    let node = Node::open(config()).await.expect("it opens");
    assert!((written(&node).await - now()).abs() < 60);
    node.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_clock_is_ahead_uses_the_time_of_the_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let addresses: Vec<String> = (0..3).map(|_| free_address()).collect();
    let mut nodes = Vec::new();
    for (i, id) in ["n1", "n2", "n3"].iter().enumerate() {
        let join: Vec<&str> = if i == 0 { vec![] } else { vec![&addresses[0]] };
        let mut config = member(dir.path(), id, &addresses[i], &join);
        if i == 2 {
            config = config.pretended_clock_us(10 * YEAR_US);
        }
        nodes.push(Node::open(config).await.expect("it opens"));
    }
    create(&nodes[0]).await;
    let warning = eventually("a warning", || async {
        nodes[2].status().expect("a status").problem(ProblemCode::ClockSkew)
    })
    .await;
    assert!(warning.contains("of n3 is") && warning.contains("ahead of most members"), "{warning}");
    nodes[0].transfer_leadership("n3", None).await.expect("it leads");
    assert!((written(&nodes[2]).await - now()).abs() < 60);
    nodes[0].members().await.expect("a poll");
    let warning =
        nodes[0].status().expect("a status").problem(ProblemCode::ClockSkew).expect("a warning");
    assert!(warning.contains("of n3 is"), "{warning}");
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in &nodes {
        node.close().await.expect("it closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_earlier_of_two_clocks_is_used() {
    let dir = tempfile::tempdir().expect("a directory");
    let addresses = [free_address(), free_address()];
    let ahead = member(dir.path(), "n1", &addresses[0], &[]).pretended_clock_us(10 * YEAR_US);
    // Until it knows the other node's time, it uses its own clock.
    let first = Node::open(ahead).await.expect("it opens");
    create(&first).await;
    let future = written(&first).await;
    let second = member(dir.path(), "n2", &addresses[1], &[&addresses[0]]);
    let second = Node::open(second).await.expect("it joins");
    second.promote("n2", None).await.expect("it votes");

    // Log time is frozen until the reset.
    assert!(written(&second).await >= future);

    second.transfer_leadership("n2", None).await.expect("it leads");
    second.reset_clock(None).await.expect("it goes back to the clock of the second");
    let warning = eventually("the clocks were compared", || async {
        first
            .status()
            .expect("a status")
            .problem(ProblemCode::ClockSkew)
            .filter(|w| w.contains("whichever"))
    })
    .await;
    assert!(warning.contains("of n1 is") && warning.contains("ahead of that of n2"), "{warning}");
    second.transfer_leadership("n1", None).await.expect("it leads");
    assert!((written(&first).await - now()).abs() < 60, "the earlier clock counts");
    equal_content(&[&first, &second]).await;
    first.close().await.expect("it closes");
    second.close().await.expect("it closes");
}

/// Members in processes of their own, whose clocks change when they restart.
#[cfg(unix)]
mod leases {
    use std::time::{Duration, Instant};

    use quorumlite::LockOptions;

    use super::*;
    use crate::support::process::{Processes, serve, setup};
    use crate::support::{TEST_TIMEOUT, eventually_sync};

    const AHEAD_US: i64 = 5 * 60 * 1_000_000;

    #[test]
    fn child_node() {
        let Some(config) = setup() else { return };
        let ahead = if config.dir().with_extension("ahead").exists() { AHEAD_US } else { 0 };
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let node = runtime.block_on(Node::open(config.pretended_clock_us(ahead))).unwrap();
        let mut locks = Vec::new();
        let mut feeds = Vec::new();
        let options = |seconds: &str| LockOptions {
            ttl: Some(Duration::from_secs(seconds.parse().unwrap())),
            timeout: Some(TEST_TIMEOUT),
        };
        serve(|order| {
            runtime.block_on(async {
                match order {
                    ["lead"] => {
                        let me = node.status().unwrap().node_id;
                        let lead = || async { node.transfer_leadership(&me, None).await.ok() };
                        eventually("it leads", lead).await;
                    }
                    ["create"] => create(&node).await,
                    ["write"] => _ = written(&node).await,
                    ["lock", ttl] => locks.push(node.lock("job", options(ttl)).await.unwrap()),
                    ["is_free"] => {
                        let holder = node.lock_holder("job").await.unwrap();
                        let lock = node.try_lock("job", options("1")).await.unwrap();
                        return format!("{} {}", holder.is_none(), lock.is_some());
                    }
                    ["consume"] => {
                        feeds.push(node.feed("f").await.unwrap());
                        feeds[0].next(Some(TEST_TIMEOUT)).await.unwrap().expect("a commit");
                    }
                    _ => {
                        return node
                            .status()
                            .unwrap()
                            .problem(ProblemCode::ClockSkew)
                            .unwrap_or_default();
                    }
                }
                String::new()
            })
        });
    }

    fn ask(all: &mut Processes, i: usize, order: &str) -> String {
        all.members[i].as_mut().expect("it runs").ask(order)
    }

    /// Restarts the first member as the leader, with a wrong or a correct clock.
    fn set_clock(all: &mut Processes, is_ahead: bool) {
        let marker = all.dir.path().join("n1.ahead");
        if is_ahead { std::fs::write(marker, "") } else { std::fs::remove_file(marker) }.unwrap();
        ask(all, 1, "lead");
        all.kill(0);
        all.open(0);
        ask(all, 0, "lead");
    }

    fn cluster() -> Processes {
        let mut all = Processes::start("clocks::leases::child_node", 3);
        ask(&mut all, 0, "create");
        all
    }

    fn write_with_a_clock_that_is_ahead(all: &mut Processes) {
        set_clock(all, true);
        ask(all, 0, "write");
        set_clock(all, false);
    }

    #[test]
    fn a_lease_expires_while_log_time_is_ahead_and_the_leader_at_fault_is_named() {
        let mut all = cluster();
        write_with_a_clock_that_is_ahead(&mut all);
        ask(&mut all, 2, "lead");
        ask(&mut all, 2, "lock 2");
        all.kill(2);
        ask(&mut all, 1, "lock 2");
        eventually_sync("the warning names n1", || {
            ask(&mut all, 1, "warning").contains("that of n1 was wrong").then_some(())
        });
    }

    #[test]
    fn a_lease_outlasts_a_clock_that_jumps_ahead_and_a_restart_of_the_leader() {
        let mut all = cluster();
        ask(&mut all, 2, "lock 120");
        set_clock(&mut all, true);
        for i in [0, 1] {
            assert_eq!(ask(&mut all, i, "is_free"), "false false");
        }
    }

    #[test]
    #[ignore = "slow"]
    fn a_new_leader_neither_shortens_nor_restarts_a_lease() {
        let mut all = cluster();
        let requested = Instant::now();
        ask(&mut all, 2, "lock 2");
        all.kill(2);
        let mut leader = 0;
        eventually_sync("the lease expires", || {
            leader = 1 - leader;
            ask(&mut all, leader, "lead");
            ask(&mut all, leader, "is_free").ends_with("true").then_some(())
        });
        assert!(requested.elapsed() >= Duration::from_secs(2));
    }

    #[test]
    #[ignore = "slow"]
    fn a_standby_replaces_a_killed_consumer_while_log_time_is_ahead() {
        let mut all = cluster();
        write_with_a_clock_that_is_ahead(&mut all);
        ask(&mut all, 2, "consume");
        all.kill(2);
        ask(&mut all, 1, "consume");
    }
}
