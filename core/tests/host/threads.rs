//! Signal masks of our threads, and behavior at the thread limit.

#![cfg(target_os = "linux")]

use std::fs;

use quorumlite::{Config, ErrorKind, Node};

use crate::support::subprocess::run_in_subprocess;
use crate::support::{SECRET, eventually_sync, free_address};

/// Name and blocked signals of each thread of this process.
fn threads() -> Vec<(String, u64)> {
    let field = |status: &str, name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        line.expect("a field of it").trim().to_owned()
    };
    let tasks = fs::read_dir("/proc/self/task").expect("the threads");
    let status = |task: fs::DirEntry| fs::read_to_string(task.path().join("status")).ok();
    let tasks = tasks.filter_map(|task| status(task.ok()?));
    tasks
        .map(|s| {
            (field(&s, "Name:"), u64::from_str_radix(&field(&s, "SigBlk:"), 16).expect("a mask"))
        })
        .collect()
}

#[test]
fn signals_for_the_application_never_reach_a_thread_of_ours() {
    run_in_subprocess("threads::signals_for_the_application_never_reach_a_thread_of_ours", || {
        let before = threads().len();
        let runtime = quorumlite::host::runtime().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let config = Config::new(dir.path()).listen(free_address()).secret(SECRET);
        let node = runtime.block_on(Node::open(config)).unwrap();
        runtime.block_on(async {
            node.execute("CREATE TABLE t(a)", ()).await.unwrap();
            node.content_hash().await.unwrap();
        });
        let rows =
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n";
        let _stream = runtime.block_on(node.query_stream(rows.into(), Default::default())).unwrap();
        // A thread takes its name when it first runs.
        let ours = eventually_sync("all have a name", || {
            let (ours, others): (Vec<_>, Vec<_>) =
                threads().into_iter().partition(|(name, _)| name.starts_with("quorumlite"));
            (others.len() == before).then_some(ours)
        });
        assert!(ours.iter().any(|(name, _)| name == "quorumlite-writ"), "{ours:?}");
        for (name, blocked) in ours {
            let has = |signal: i32| blocked >> (signal - 1) & 1 == 1;
            for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGCHLD, libc::SIGUSR1]
            {
                assert!(has(signal), "{name} may get signal {signal}");
            }
            for fault in [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGABRT] {
                assert!(!has(fault), "{name} dies silently of signal {fault}");
            }
        }
        runtime.block_on(node.close()).unwrap();
    });
}

/// Switches to another user, since root has no thread limit. Returns false if not permitted.
fn drop_root() -> bool {
    const UNUSED_UID: u32 = 54_321;
    // SAFETY: takes a number.
    if unsafe { libc::setuid(UNUSED_UID) } == 0 {
        return true;
    }
    quorumlite_base::testing::report_skipped("running out of threads (needs root)");
    false
}

/// Sets this user's thread limit.
fn allow(threads: usize) {
    let limit = libc::rlimit { rlim_cur: threads as u64, rlim_max: 10_000 };
    // SAFETY: the pointer is valid.
    assert_eq!(unsafe { libc::setrlimit(libc::RLIMIT_NPROC, &limit) }, 0);
}

fn descriptors() -> usize {
    fs::read_dir("/proc/self/fd").expect("the descriptors").count()
}

#[test]
fn thread_exhaustion_is_reported_and_leaks_nothing() {
    run_in_subprocess("threads::thread_exhaustion_is_reported_and_leaks_nothing", || {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::chown(dir.path(), Some(54_321), None).unwrap();
        if !drop_root() {
            return;
        }
        let there = threads().len();
        let open = descriptors();
        let mut refused = 0;
        let runtime = loop {
            allow(there + refused);
            match quorumlite::host::runtime() {
                Ok(runtime) => break runtime,
                Err(e) => assert_eq!(e.code().as_str(), "OUT_OF_RESOURCES", "{refused}: {e}"),
            }
            assert_eq!((threads().len(), descriptors()), (there, open), "{refused}");
            refused += 1;
        };
        assert!((6..20).contains(&refused), "{refused}");

        // Opening fails if the node cannot start its threads.
        let there = threads().len();
        let config = Config::new(dir.path().join("data"));
        for more in 0..2 {
            allow(there + more);
            let refused = runtime.block_on(Node::open(config.clone())).unwrap_err();
            let found = (refused.kind(), refused.code().as_str());
            assert_eq!(found, (ErrorKind::Unavailable, "OUT_OF_RESOURCES"), "{more}: {refused:?}");
            eventually_sync("its threads end", || (threads().len() == there).then_some(()));
        }
        // An open node needs new threads only to write, and not to close.
        for _ in 0..2 {
            allow(there + 2);
            let node = runtime.block_on(Node::open(config.clone())).unwrap();
            allow(1);
            runtime.block_on(async {
                let write = || node.execute("CREATE TABLE IF NOT EXISTS t(a)", ());
                let refused = write().await.unwrap_err();
                assert_eq!(
                    (refused.code().as_str(), refused.maybe_applied()),
                    ("OUT_OF_RESOURCES", false)
                );
                allow(there + 3);
                write().await.unwrap();
                allow(1);
                node.query("SELECT * FROM t", ()).await.unwrap();
                node.content_hash().await.unwrap();
                node.close().await.unwrap();
            });
            eventually_sync("its threads end", || (threads().len() == there).then_some(()));
        }
    });
}
