//! The application closes descriptors, redirects paths and removes files under an open node.

#![cfg(target_os = "linux")]

use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use quorumlite::{Config, Consistency, Error, Node, Result, params};

use crate::support::files::{MAIN, SYSTEM, WAL};
use crate::support::subprocess::run_in_subprocess;
use crate::support::{SECRET, eventually_sync, free_address, integer, query};

fn runtime() -> quorumlite::host::Runtime {
    quorumlite::host::runtime().unwrap()
}

/// Enough for several segments of a log of this size.
async fn write(node: &Node, rows: usize) -> Result<()> {
    node.execute("CREATE TABLE IF NOT EXISTS t(x BLOB)", ()).await?;
    for _ in 0..rows {
        node.execute("INSERT INTO t VALUES (?)", params![vec![7_u8; 100_000]]).await?;
    }
    Ok(())
}

fn small_log(dir: &Path) -> Config {
    Config::new(dir).max_log_bytes(4 << 20)
}

async fn count(node: &Node) -> i64 {
    integer(&query(node, "SELECT count(*) FROM t", Consistency::Session).await.unwrap())
}

#[test]
fn standard_streams_never_write_to_our_files() {
    run_in_subprocess("files::standard_streams_never_write_to_our_files", || {
        let dir = tempfile::tempdir().unwrap();
        // SAFETY: the process is this test's.
        let kept = unsafe { [0, 1, 2].map(|number| libc::fcntl(number, libc::F_DUPFD, 100)) };
        // SAFETY: as above.
        let close = || unsafe { [0, 1, 2].map(|number| libc::close(number)) };
        close();
        let runtime = runtime();
        let config = small_log(dir.path()).listen(free_address()).secret(SECRET);
        let node = runtime.block_on(Node::open(config)).unwrap();
        let at_first = [0, 1, 2].map(|n| fs::read_link(format!("/proc/self/fd/{n}")).ok());
        // A daemon may also close them later. New files must not reuse their numbers.
        let mut later = Vec::new();
        for _ in 0..5 {
            close();
            runtime.block_on(write(&node, 20)).unwrap();
            later.extend([0, 1, 2].map(|n| fs::read_link(format!("/proc/self/fd/{n}")).ok()));
        }
        runtime.block_on(node.close()).unwrap();
        // SAFETY: as above.
        let _back = unsafe { [0, 1, 2].map(|number| libc::dup2(kept[number as usize], number)) };
        let null = || Some(PathBuf::from("/dev/null"));
        assert_eq!(at_first, [null(), null(), null()]);
        for found in later.into_iter().flatten() {
            assert_eq!(Some(found), null());
        }
    });
}

/// Opens a node through a path set up by `before`, redirects the path with `after`, and checks both
/// directories.
fn check_redirected_path(path: &Path, ours: &Path, others: &Path, change: impl FnOnce()) {
    let runtime = runtime();
    runtime.block_on(async {
        let other = Node::open(small_log(others)).await.unwrap();
        write(&other, 100).await.unwrap();
        other.close().await.unwrap();
        let node = Node::open(small_log(path)).await.unwrap();
        node.execute("CREATE TABLE t(x BLOB)", ()).await.unwrap();
        change();
        write(&node, 150).await.unwrap();
        // Force new connections to open.
        let reads = (0..8).map(|_| count(&node));
        for read in reads {
            assert_eq!(read.await, 150);
        }
        assert!(node.content_hash().await.is_ok());
        node.close().await.unwrap();
        for (dir, rows) in [(others, 100), (ours, 150)] {
            let report = quorumlite::check(dir).unwrap();
            assert!(report.ok, "{report:?}");
            let node = Node::open(small_log(dir)).await.unwrap();
            assert_eq!(count(&node).await, rows);
            node.close().await.unwrap();
        }
    });
}

#[test]
fn changing_the_working_directory_does_not_redirect_a_node() {
    run_in_subprocess("files::changing_the_working_directory_does_not_redirect_a_node", || {
        let dir = tempfile::tempdir().unwrap();
        let [one, two] = ["one", "two"].map(|name| dir.path().join(name));
        fs::create_dir_all(&one).unwrap();
        fs::create_dir_all(&two).unwrap();
        std::env::set_current_dir(&one).unwrap();
        check_redirected_path(Path::new("data"), &one.join("data"), &two.join("data"), || {
            std::env::set_current_dir(&two).unwrap();
        });
    });
}

#[test]
fn retargeting_a_symlink_does_not_redirect_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let [one, two, link] = ["one", "two", "current"].map(|name| dir.path().join(name));
    fs::create_dir_all(&one).unwrap();
    fs::create_dir_all(&two).unwrap();
    symlink(&one, &link).unwrap();
    check_redirected_path(&link.join("data"), &one.join("data"), &two.join("data"), || {
        fs::remove_file(&link).unwrap();
        symlink(&two, &link).unwrap();
    });
}

/// Runs `damage`, writes until the node fails, and returns the error. Records successful writes in
/// `acknowledged`.
fn error_after_damage(dir: &Path, damage: impl FnOnce(&Path)) -> (Error, i64) {
    let runtime = runtime();
    let data = dir.join("data");
    let node = runtime.block_on(Node::open(small_log(&data))).unwrap();
    runtime.block_on(write(&node, 49)).unwrap();
    // Until its first sync, a missing database would be built again from the log.
    runtime.block_on(node.close()).unwrap();
    let node = runtime.block_on(Node::open(small_log(&data))).unwrap();
    runtime.block_on(write(&node, 1)).unwrap();
    damage(&data);
    let mut acknowledged = 50;
    let error = eventually_sync("the node stops", || match runtime.block_on(write(&node, 1)) {
        Ok(()) => {
            acknowledged += 1;
            None
        }
        Err(e) => Some(e),
    });
    runtime.block_on(node.close()).unwrap();
    (error, acknowledged)
}

fn assert_replaced(error: &Error) {
    let text = format!("{} {}", error.code().as_str(), error.message());
    assert!(text.contains("STORAGE_REPLACED") && !error.retryable(), "{error:?}");
}

#[test]
fn a_system_database_that_is_removed_is_reported_and_nothing_is_missing_once_it_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let aside = dir.path().join("aside");
    let (error, acknowledged) =
        error_after_damage(dir.path(), |_| fs::rename(data.join(SYSTEM), &aside).unwrap());
    assert!(format!("{error:?}").contains("STORAGE_REPLACED"), "{error:?}");
    fs::rename(&aside, data.join(SYSTEM)).unwrap();
    let runtime = runtime();
    let node = runtime.block_on(Node::open(small_log(&data))).unwrap();
    let found = runtime.block_on(count(&node));
    // The last write failed but may have been applied.
    assert!((acknowledged..=acknowledged + 1).contains(&found), "{found} of {acknowledged}");
    runtime.block_on(node.close()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_database_or_its_wal_that_is_removed_costs_nothing() {
    for file in [MAIN, WAL] {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::open(small_log(dir.path())).await.unwrap();
        write(&node, 50).await.unwrap();
        fs::remove_file(dir.path().join(file)).unwrap();
        write(&node, 100).await.unwrap();
        node.close().await.unwrap();
        let node = Node::open(small_log(dir.path())).await.unwrap();
        assert_eq!(count(&node).await, 150);
        node.close().await.unwrap();
    }
}

/// The files of the log in `data`, the oldest first.
fn segments(data: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(data.join("log")).unwrap().map(|file| file.unwrap().path());
    let mut segments: Vec<_> =
        files.filter(|path| path.extension() == Some("log".as_ref())).collect();
    segments.sort();
    segments
}

/// Removes the active segment: writes acknowledged before the node notices are in an unlinked file.
#[test]
fn a_log_segment_that_is_removed_or_replaced_stops_the_node_and_nothing_is_missing() {
    for replaced in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let aside = dir.path().join("aside");
        let mut before = Vec::new();
        let (error, acknowledged) = error_after_damage(dir.path(), |data| {
            before = segments(data);
            let newest = before.last().unwrap();
            fs::rename(newest, &aside).unwrap();
            if replaced {
                fs::copy(&aside, newest).unwrap();
            }
        });
        assert_replaced(&error);
        if !replaced {
            fs::rename(&aside, before.last().unwrap()).unwrap();
        }
        assert_eq!(segments(&data).last(), before.last(), "none follows on a file without a name");
        let runtime = runtime();
        let node = runtime.block_on(Node::open(small_log(&data))).unwrap();
        let found = runtime.block_on(count(&node));
        assert!((acknowledged..=acknowledged + 1).contains(&found), "{found} of {acknowledged}");
        runtime.block_on(node.close()).unwrap();
    }
}

/// For example by a job that deletes old *.log files. The next open must still succeed.
#[test]
fn an_open_node_survives_the_removal_of_old_log_segments() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime();
    let node = runtime.block_on(Node::open(small_log(dir.path()))).unwrap();
    runtime.block_on(write(&node, 30)).unwrap();
    assert_eq!(node.status().unwrap().purged_index, 0, "the log is small enough");
    let there = segments(dir.path());
    let [old @ .., _] = &there[..] else { panic!("{there:?}") };
    assert!(!old.is_empty());
    for segment in old {
        fs::remove_file(segment).unwrap();
    }
    eventually_sync("it lets go of what they held", || {
        let status = node.status().unwrap();
        // No more than ten rows are in one.
        (status.purged_index + 10 >= status.last_log_index).then_some(())
    });
    runtime.block_on(write(&node, 1)).unwrap();
    runtime.block_on(node.close()).unwrap();
    assert!(quorumlite::check(dir.path()).unwrap().ok);
    let node = runtime.block_on(Node::open(small_log(dir.path()))).unwrap();
    assert_eq!(runtime.block_on(count(&node)), 31);
    runtime.block_on(node.close()).unwrap();
}

#[test]
fn a_data_directory_that_is_moved_stops_the_node_and_nothing_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let moved = dir.path().join("moved");
    let (error, acknowledged) =
        error_after_damage(dir.path(), |data| fs::rename(data, &moved).unwrap());
    assert_replaced(&error);
    let runtime = runtime();
    let node = runtime.block_on(Node::open(small_log(&moved))).unwrap();
    let found = runtime.block_on(count(&node));
    assert!((acknowledged..=acknowledged + 1).contains(&found), "{found} of {acknowledged}");
    runtime.block_on(node.close()).unwrap();
}

#[test]
fn a_node_whose_directory_was_removed_is_not_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let runtime = runtime();
    runtime.block_on(async {
        let removed = Node::open(Config::new(&data)).await.unwrap();
        removed.execute("CREATE TABLE old(a)", ()).await.unwrap();
        fs::remove_dir_all(&data).unwrap();
        let new = Node::open(Config::new(&data)).await.unwrap();
        new.execute("CREATE TABLE new(a)", ()).await.unwrap();
        let tables = new.query("SELECT name FROM sqlite_schema", ()).await.unwrap();
        assert_eq!(tables.len(), 1, "{tables:?}");
        removed.close().await.unwrap();
        new.execute("INSERT INTO new VALUES (1)", ()).await.unwrap();
        new.close().await.unwrap();
        let again = Node::open(Config::new(&data)).await.unwrap();
        assert_eq!(again.query("SELECT * FROM new", ()).await.unwrap().len(), 1);
        again.close().await.unwrap();
    });
}

#[test]
fn removing_the_lock_file_does_not_release_the_lock() {
    run_in_subprocess("files::removing_the_lock_file_does_not_release_the_lock", || {
        let dir = tempfile::tempdir().unwrap();
        let runtime = runtime();
        let node = runtime.block_on(Node::open(Config::new(dir.path()))).unwrap();
        fs::remove_file(dir.path().join("quorumlite.lock")).unwrap();
        assert_eq!(quorumlite::check(dir.path()).unwrap_err().code().as_str(), "CONFIG_IN_USE");
        runtime.block_on(node.close()).unwrap();
        quorumlite::check(dir.path()).unwrap();
    });
}

/// The descriptors that a node in `data` writes to, with their paths. Older log segments are only
/// read, and have checksums.
fn descriptors(data: &Path) -> Vec<(i32, PathBuf)> {
    let number = |entry: fs::DirEntry| entry.file_name().to_str()?.parse::<i32>().ok();
    let mut found: Vec<_> = fs::read_dir("/proc/self/fd")
        .unwrap()
        .filter_map(|entry| number(entry.unwrap()))
        .filter_map(|n| Some((n, fs::read_link(format!("/proc/self/fd/{n}")).ok()?)))
        .filter(|(_, path)| {
            ["log", "state", "databases", MAIN, WAL]
                .iter()
                .any(|in_it| path.starts_with(data.join(in_it)))
        })
        .filter(|(_, path)| path.is_file())
        .collect();
    found.sort_by(|a, b| a.1.cmp(&b.1));
    let newest = segments(data).pop();
    found.retain(|(_, path)| {
        path.extension() != Some("log".as_ref()) || Some(path) == newest.as_ref()
    });
    found
}

/// Simulate a double close in the application.
#[test]
#[ignore = "slow: injects many faults"]
fn a_redirected_descriptor_loses_no_data() {
    run_in_subprocess("files::a_redirected_descriptor_loses_no_data", || {
        let runtime = runtime();
        let mut place = 0;
        let mut errors = Vec::new();
        let mut last = false;
        while !last {
            let dir = tempfile::tempdir().unwrap();
            let data = fs::canonicalize(dir.path()).unwrap().join("data");
            let node = runtime.block_on(Node::open(small_log(&data))).unwrap();
            runtime.block_on(write(&node, 50)).unwrap();
            let descriptors = descriptors(&data);
            let (number, taken) = &descriptors[place];
            let file = fs::File::create_new(dir.path().join("theirs")).unwrap();
            // SAFETY: the process is this test's, which has closed one of the node's on purpose.
            assert_eq!(unsafe { libc::dup2(file.as_raw_fd(), *number) }, *number);
            // Enough for several checkpoints and a log purge.
            let mut acknowledged = 50;
            let error = (0..200).find_map(|_| {
                let result = runtime.block_on(write(&node, 1));
                acknowledged += i64::from(result.is_ok());
                result.err()
            });
            runtime.block_on(node.close()).unwrap();
            // A connection or a database may be opened again instead.
            errors.extend(error.map(|error| error.context(taken.display())));
            let node = runtime.block_on(Node::open(small_log(&data))).unwrap();
            let found = runtime.block_on(count(&node));
            assert!(found >= acknowledged, "{}: {found} of {acknowledged}", taken.display());
            runtime.block_on(node.close()).unwrap();
            place += 1;
            last = place == descriptors.len();
        }
        assert!(errors.len() >= 2, "{} of {place}", errors.len());
        // A reader takes the other file for a damaged database.
        errors
            .iter()
            .filter(|error| error.code().as_str() != "CORRUPTION_PAGES")
            .for_each(assert_replaced);
    });
}
