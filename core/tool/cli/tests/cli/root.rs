//! Commands that root runs in the data directory of another user.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use quorumlite_base::testing::report_skipped;

use super::commands::{json, on};
use super::serve::{Served, free_address};
use super::{ask, run};

/// The user and the group of the service.
const SERVICE: (u32, u32) = (4321, 4322);

/// Creates an empty directory of the service. Returns `None` unless this process is root.
fn service_directory(path: PathBuf) -> Option<PathBuf> {
    fs::create_dir(&path).expect("a directory");
    let given = chown(&path, Some(SERVICE.0), Some(SERVICE.1));
    given.inspect_err(|_| report_skipped("the owner of new files: needs root")).ok().map(|()| path)
}

fn owner(path: &Path) -> (u32, u32) {
    fs::symlink_metadata(path).map(|found| (found.uid(), found.gid())).expect("it exists")
}

/// Asserts that the service owns everything below `dir`, and returns the number of entries.
fn count_owned(dir: &Path) -> usize {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let count = |entry: fs::DirEntry| {
        // A running node renames its temporary files.
        let Ok(found) = entry.metadata() else { return 0 };
        assert_eq!((found.uid(), found.gid()), SERVICE, "{}", entry.path().display());
        1 + count_owned(&entry.path())
    };
    entries.map(count).sum()
}

#[test]
fn new_files_get_the_owner_of_the_data_directory() {
    let home = tempfile::tempdir().expect("a directory");
    let dirs = ["first", "second", "out"].map(|name| service_directory(home.path().join(name)));
    let [Some(first), Some(second), Some(out)] = dirs else { return };
    ask(&first, "CREATE TABLE t AS SELECT zeroblob(2000000) AS a; VACUUM");
    assert!(count_owned(&first.join("log")) > 0 && count_owned(&first) > 5);

    // Outside a data directory, root keeps its copies of the data.
    let copy = out.join("copy.db").display().to_string();
    json(on("backup --json", &first, &copy));
    json(on("load --json", &out.join("new"), &copy));
    assert_eq!((owner(copy.as_ref()).0, owner(&out.join("new/node")).0), (0, 0));

    // A node that starts from a file sends a snapshot to the one that joins.
    fs::remove_dir_all(&first).expect("it is closed");
    let first = service_directory(first).expect("root");
    let address = free_address();
    let store = home.path().join("store");
    let options = format!("--listen {address} --import-file {copy} --backups {}", store.display());
    let mut leader = Served::start(&first, &options);
    leader.wait_for("ready");
    let options = format!("--role learner --listen {} --join {address}", free_address());
    let mut learner = Served::start(&second, &options);
    learner.wait_for("ready");
    json(on("load --json --replace", &first, &copy));
    for (dir, node) in [(&second, learner), (&first, leader)] {
        // The socket exists only after a client has asked for it.
        json(on("status --json", dir, ""));
        assert_eq!(owner(&dir.join("quorumlite.sock")), SERVICE);
        assert!(count_owned(dir) > 5);
        assert_eq!(node.end(Signal::SIGTERM), Some(0));
        assert!(count_owned(dir) > 5);
    }
}

#[test]
fn a_link_gives_the_service_no_other_file() {
    let home = tempfile::tempdir().expect("a directory");
    let Some(data) = service_directory(home.path().join("data")) else { return };
    let [secret, missing] = ["secret", "missing"].map(|name| home.path().join(name));
    fs::write(&secret, "of root").expect("a file");
    ask(&data, "CREATE TABLE t(a)");
    for name in ["main.db-wal", "quorumlite.lock"] {
        let path = data.join(name);
        for target in [&secret, &missing] {
            _ = fs::remove_file(&path);
            symlink(target, &path).expect("a link");
            run(on("shell", &data, "--timeout 1"), "INSERT INTO t VALUES (1);");
            assert_eq!(fs::read(&secret).expect("a file"), b"of root", "{name}");
            assert!(owner(&secret).0 == 0 && !missing.exists(), "{name}");
        }
        _ = fs::remove_file(&path);
    }
    fs::hard_link(&secret, data.join("quorumlite.lock")).expect("a link");
    ask(&data, "INSERT INTO t VALUES (1)");
    assert_eq!(owner(&secret).0, 0);
}
