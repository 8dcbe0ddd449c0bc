//! `fork()`: what a child keeps of its parent's node, and what it can open itself.

#![cfg(target_os = "linux")]

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite::driver::{SharedNode, close_lingering, close_shared};
use quorumlite::{Config, Node, Result};

use crate::support::subprocess::run_in_subprocess;
use crate::support::{SECRET, TEST_TIMEOUT, eventually_sync, free_address, member};

/// A forked process, which is killed when this is dropped.
struct Child(libc::pid_t);

impl Child {
    /// Runs `work` in a child, which exits with status 0 if it returns true.
    fn run(work: impl FnOnce() -> bool) -> Child {
        // SAFETY: the child does what applications do after a fork, and ends without returning.
        let child = unsafe { libc::fork() };
        assert!(child >= 0);
        if child > 0 {
            return Child(child);
        }
        let done = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        // SAFETY: never returns.
        unsafe { libc::_exit(if matches!(done, Ok(true)) { 0 } else { 1 }) }
    }

    /// Whether the child exited successfully, or `None` if it is still running.
    fn ended(&self) -> Option<bool> {
        let mut status = 0;
        // SAFETY: the pointer is valid.
        let found = unsafe { libc::waitpid(self.0, &mut status, libc::WNOHANG) };
        (found == self.0).then(|| libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0)
    }

    fn succeeds(self, what: &str) {
        let done = eventually_sync(what, || self.ended());
        assert!(done, "{what}: the child failed");
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // SAFETY: this is our child. If it was already reaped, its PID will not be reused this
        // soon.
        unsafe {
            libc::kill(self.0, libc::SIGKILL);
            libc::waitpid(self.0, std::ptr::null_mut(), 0);
        }
    }
}

fn sleep_for_ever() -> bool {
    loop {
        std::thread::sleep(TEST_TIMEOUT);
    }
}

/// Opens, writes and closes a node with a runtime of its own.
fn use_a_node(config: Config) -> Result<()> {
    let runtime = quorumlite::host::runtime().expect("a runtime");
    runtime.block_on(async {
        let node = Node::open(config).await?;
        node.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await?;
        node.execute("INSERT INTO t VALUES (1)", ()).await?;
        node.close().await
    })
}

#[test]
fn a_child_keeps_neither_the_port_nor_the_connections() {
    run_in_subprocess("fork::a_child_keeps_neither_the_port_nor_the_connections", || {
        let dir = tempfile::tempdir().unwrap();
        let addresses = [free_address(), free_address()];
        let config = |i: usize| {
            let join: &[&str] = if i == 0 { &[] } else { &[&addresses[0]] };
            member(dir.path(), &format!("n{i}"), &addresses[i], join)
        };
        let runtime = quorumlite::host::runtime().unwrap();
        let nodes = [0, 1].map(|i| runtime.block_on(Node::open(config(i))).unwrap());
        runtime.block_on(nodes[1].execute("CREATE TABLE t(a)", ())).unwrap();
        let child = Child::run(sleep_for_ever);
        // Only SQLite's unlocked files may stay open. Poll, since `fork` returns before the child
        // closes the rest.
        eventually_sync("the child lets go", || {
            let kept = fs::read_dir(format!("/proc/{}/fd", child.0)).unwrap();
            let kept = kept.flatten().filter_map(|fd| fs::read_link(fd.path()).ok());
            let tcp = fs::read_to_string("/proc/self/net/tcp").unwrap();
            let ours = |path: String| {
                let inode = path.strip_prefix("socket:[").and_then(|path| path.strip_suffix(']'));
                path.contains("/log")
                    || path.ends_with("quorumlite.lock")
                    || inode.is_some_and(|inode| tcp.contains(&format!(" {inode} ")))
            };
            (!kept.map(|path| path.display().to_string()).any(ours)).then_some(())
        });
        for (i, node) in nodes.iter().enumerate().rev() {
            runtime.block_on(node.close()).unwrap();
            let listener = std::net::TcpListener::bind(&addresses[i]);
            assert!(listener.is_ok(), "{i}: {listener:?}");
        }
        assert_eq!(child.ended(), None);
    });
}

#[test]
fn the_child_of_a_killed_process_does_not_keep_the_directory() {
    run_in_subprocess("fork::the_child_of_a_killed_process_does_not_keep_the_directory", || {
        let dir = tempfile::tempdir().unwrap();
        let note = dir.path().join("child");
        let config = Config::new(dir.path().join("data"));
        let parent = Child::run(|| {
            let runtime = quorumlite::host::runtime().expect("a runtime");
            let _node = runtime.block_on(Node::open(config.clone())).expect("a node");
            // The child writes the note, since `fork` returns in the parent before the child closes
            // its descriptors.
            let _child = Child::run(|| {
                fs::write(dir.path().join("new"), std::process::id().to_string()).expect("a note");
                fs::rename(dir.path().join("new"), &note).expect("a note");
                sleep_for_ever()
            });
            sleep_for_ever()
        });
        let child = eventually_sync("a child", || fs::read_to_string(&note).ok());
        let child = child.parse::<libc::pid_t>().unwrap();
        drop(parent);
        let opened = use_a_node(config);
        // SAFETY: takes only integers. The orphaned process is still running.
        assert_eq!(unsafe { libc::kill(child, libc::SIGKILL) }, 0);
        opened.unwrap();
    });
}

/// A fork at any point during an open leaves no lock held in the child.
#[test]
fn a_child_that_is_forked_during_open_can_open() {
    run_in_subprocess("fork::a_child_that_is_forked_during_open_can_open", || {
        let dir = tempfile::tempdir().unwrap();
        for i in 0..20_u64 {
            let [ours, childs] =
                ["ours", "childs"].map(|name| dir.path().join(format!("{name}{i}")));
            // Use a fresh process, since SQLite's initialization takes extra locks.
            let parent = Child::run(|| {
                let first = std::thread::spawn(move || use_a_node(Config::new(ours)));
                // The delay only determines where in the open the fork happens.
                let until = Instant::now() + Duration::from_micros(1400 * i);
                while Instant::now() < until {
                    std::thread::yield_now();
                }
                Child::run(|| use_a_node(Config::new(childs)).is_ok()).succeeds("a child opens");
                first.join().is_ok_and(|opened| opened.is_ok())
            });
            parent.succeeds(&format!("fork {i}"));
        }
    });
}

fn wait_for_file(path: &Path) {
    eventually_sync("the other process", || path.exists().then_some(()));
}

#[test]
fn a_child_never_owns_what_its_parent_owned() {
    run_in_subprocess("fork::a_child_never_owns_what_its_parent_owned", || {
        let dir = tempfile::tempdir().unwrap();
        let [open, closed, new, go] = ["open", "closed", "new", "go"].map(|n| dir.path().join(n));
        use_a_node(Config::new(&closed)).unwrap();
        let runtime = quorumlite::host::runtime().unwrap();
        let node = runtime.block_on(Node::open(Config::new(&open))).unwrap();
        let code =
            |dir: &Path| use_a_node(Config::new(dir)).map_err(|e| e.code().as_str().to_owned());
        let child = Child::run(|| {
            wait_for_file(&go);
            code(&open) == Err("CONFIG_IN_USE".into())
                && code(&closed).is_ok()
                && code(&new).is_ok()
        });
        runtime.block_on(node.close()).unwrap();
        fs::write(&go, "").unwrap();
        child.succeeds("the child");
        use_a_node(Config::new(&open).listen(free_address()).secret(SECRET)).unwrap();
    });
}

#[test]
fn a_connected_child_keeps_its_parents_node_open() {
    run_in_subprocess("fork::a_connected_child_keeps_its_parents_node_open", || {
        let dir = tempfile::tempdir().unwrap();
        let [data, connected, closed] = ["data", "connected", "closed"].map(|n| dir.path().join(n));
        let runtime = quorumlite::host::runtime().unwrap();
        let node = runtime.block_on(Node::open(Config::new(&data))).unwrap();
        let child = Child::run(|| {
            let runtime = quorumlite::host::runtime().unwrap();
            let node = runtime.block_on(Node::open(Config::new(&data))).unwrap();
            fs::write(&connected, "").unwrap();
            wait_for_file(&closed);
            runtime.block_on(node.execute("CREATE TABLE t(a)", ())).is_ok() && !node.is_owner()
        });
        wait_for_file(&connected);
        runtime.block_on(node.close()).unwrap();
        fs::write(&closed, "").unwrap();
        child.succeeds("the child");
        eventually_sync("the node closes with its last child", || quorumlite::check(&data).ok());
    });
}

#[test]
fn the_child_of_a_client_can_own() {
    run_in_subprocess("fork::the_child_of_a_client_can_own", || {
        let dir = tempfile::tempdir().unwrap();
        let [data, opened, go] = ["data", "opened", "go"].map(|name| dir.path().join(name));
        let owner = Child::run(|| {
            let runtime = quorumlite::host::runtime().unwrap();
            let _node = runtime.block_on(Node::open(Config::new(&data))).unwrap();
            fs::write(&opened, "").unwrap();
            sleep_for_ever()
        });
        wait_for_file(&opened);
        let runtime = quorumlite::host::runtime().unwrap();
        let client = runtime.block_on(Node::open(Config::new(&data))).unwrap();
        let child = Child::run(|| {
            wait_for_file(&go);
            use_a_node(Config::new(&data).exclusive(true)).is_ok()
        });
        runtime.block_on(client.close()).unwrap();
        drop(owner);
        fs::write(&go, "").unwrap();
        child.succeeds("the child");
    });
}

#[test]
fn a_shared_node_in_use_at_a_fork_stays_open() {
    run_in_subprocess("fork::a_shared_node_in_use_at_a_fork_stays_open", || {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [used, idle] = [0, 1].map(|i| Config::new(dirs[i].path()));
        let runtime = quorumlite::host::runtime().unwrap();
        let shared = runtime.block_on(SharedNode::open(used.clone())).unwrap();
        drop(runtime.block_on(SharedNode::open(idle.clone())).unwrap());
        runtime.block_on(close_lingering());
        Child::run(|| {
            SharedNode::try_get(&used).is_none() && use_a_node(idle.exclusive(true)).is_ok()
        })
        .succeeds("the first child");
        drop(shared);
        runtime.block_on(close_lingering());
        let shared = SharedNode::try_get(&used).expect("still open");
        Child::run(|| use_a_node(used).is_ok()).succeeds("the second child");
        runtime.block_on(close_shared());
        assert_eq!(shared.node().status().unwrap_err().code().as_str(), "CLOSED");
    });
}

#[test]
fn a_child_has_its_own_in_memory_nodes() {
    run_in_subprocess("fork::a_child_has_its_own_in_memory_nodes", || {
        let named = || Config::new("file:both?mode=memory&cache=shared");
        let create = |config| {
            quorumlite::host::runtime().expect("a runtime").block_on(async {
                let node = Node::open(config).await?;
                node.execute("CREATE TABLE t(a)", ()).await.map(|_| node)
            })
        };
        let _parents = create(named()).unwrap();
        Child::run(|| create(named()).is_ok() && create(Config::new(":memory:")).is_ok())
            .succeeds("the child");
        assert!(create(named()).is_err(), "the parent still has its table");
    });
}

/// A fork waits for SQLite's mutexes only for a while.
#[test]
fn a_child_forked_while_a_mutex_is_held_cannot_open_nodes() {
    use rusqlite::ffi;

    run_in_subprocess("fork::a_child_forked_while_a_mutex_is_held_cannot_open_nodes", || {
        use_a_node(Config::new(":memory:")).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let both = std::sync::Barrier::new(2);
        let is_refused = |place: &Path| {
            use_a_node(Config::new(place)).is_err_and(|e| e.code().as_str() == "CONFIG_IN_USE")
        };
        std::thread::scope(|scope| {
            // SAFETY: a static mutex, which this thread releases.
            scope.spawn(|| unsafe {
                let mutex = ffi::sqlite3_mutex_alloc(ffi::SQLITE_MUTEX_STATIC_MAIN);
                ffi::sqlite3_mutex_enter(mutex);
                both.wait();
                both.wait();
                ffi::sqlite3_mutex_leave(mutex);
            });
            both.wait();
            let child = Child::run(|| is_refused(Path::new(":memory:")) && is_refused(dir.path()));
            both.wait();
            child.succeeds("the child");
        });
    });
}
