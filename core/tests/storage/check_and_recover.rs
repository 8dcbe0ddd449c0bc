//! The offline check of a data directory, and recovery from a permanently lost majority.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite::{
    CheckReport, Config, Consistency, ErrorKind, Node, Role, Severity, check, params,
    recover_lost_quorum,
};
use quorumlite_pages::Places;

use crate::support::files::{self, MAIN, SYSTEM, flip_bit};
use crate::support::{
    Cluster, SECRET, copy_directory, equal_content, eventually, free_address, integer, member,
    query,
};

fn codes(report: &CheckReport) -> Vec<&str> {
    report.findings.iter().map(|f| f.code.as_str()).collect()
}

async fn standalone(dir: &Path) {
    let node = Node::open(Config::new(dir)).await.unwrap();
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x TEXT)", ()).await.unwrap();
    for i in 0..50 {
        let text = format!("row {i} {}", "x".repeat(200));
        node.execute("INSERT INTO t(x) VALUES (?)", params![text]).await.unwrap();
    }
    node.close().await.unwrap();
}

/// The files with data. SQLite's index and our checksums are derived from them.
fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all = files::contents(dir);
    let is_derived =
        |name: &str| ["-shm", ".checksums", ".lock"].iter().any(|suffix| name.ends_with(suffix));
    all.retain(|(path, bytes)| !bytes.is_empty() && !is_derived(&path.to_string_lossy()));
    all
}

fn only_file(dir: &Path, suffix: &str) -> PathBuf {
    let mut found = fs::read_dir(dir).unwrap().map(|e| e.unwrap().path());
    found.find(|p| p.to_string_lossy().ends_with(suffix)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_directory_passes_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    standalone(dir.path()).await;
    let before = contents(dir.path());
    let report = check(dir.path()).unwrap();
    assert!(report.ok, "{report:?}");
    assert_eq!(report.findings, []);
    assert_eq!(report.cluster_id.len(), 32);
    assert!(report.applied_index >= 51 && report.last_log_index >= report.applied_index);
    assert!(report.term >= 1 && report.last_log_term >= 1);
    assert_eq!(report.members.len(), 1);
    assert_eq!(report.members[0].node_id, report.node_id);
    assert_eq!(contents(dir.path()), before);
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    let rows = query(&node, "SELECT count(*) FROM t", Consistency::Session).await.unwrap();
    assert_eq!(integer(&rows), 50);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_and_foreign_directories_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    for refused in [check(dir.path()).unwrap_err(), recover_lost_quorum(dir.path()).unwrap_err()] {
        assert_eq!(refused.code().as_str(), "CONFIG_IN_USE");
    }
    node.close().await.unwrap();
    let other = tempfile::tempdir().unwrap();
    for path in [other.path().to_owned(), other.path().join("missing")] {
        assert_eq!(check(&path).unwrap_err().code().as_str(), "CONFIG_INVALID");
        assert_eq!(recover_lost_quorum(&path).unwrap_err().code().as_str(), "CONFIG_INVALID");
    }
    assert_eq!(contents(other.path()), []);
    assert!(!other.path().join("missing").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_found_wherever_it_is() {
    let dir = tempfile::tempdir().unwrap();
    standalone(dir.path()).await;
    let files = contents(dir.path());
    let restore = || {
        for (path, bytes) in &files {
            fs::write(path, bytes).unwrap();
        }
    };

    let finds = |code: &str| {
        let report = check(dir.path()).unwrap();
        assert!(!report.ok);
        let finding = report.findings.iter().find(|f| f.code == code);
        let finding = finding.unwrap_or_else(|| panic!("no {code} in {report:?}"));
        assert_eq!(finding.severity, Severity::Error);
        assert!(!finding.message.is_empty());
        restore();
    };
    let log = only_file(&dir.path().join("log"), ".log");
    flip_bit(&log, 500, 6);
    finds("CORRUPTION_LOG");

    let identity = dir.path().join("node");
    fs::write(&identity, "quorumlite 2\nnode").unwrap();
    finds("CORRUPTION_DIRECTORY");
    fs::remove_file(&identity).unwrap();
    finds("CORRUPTION_DIRECTORY");

    flip_bit(&dir.path().join(SYSTEM), 5000, 6);
    finds("CORRUPTION_DATABASE");
    flip_bit(&dir.path().join(MAIN), 10_000, 6);
    finds("CORRUPTION_PAGES");
    fs::remove_file(dir.path().join(MAIN)).unwrap();
    finds("CORRUPTION_PAGES");
    assert!(check(dir.path()).unwrap().ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_the_log_does_not_follow_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("n");
    let node = Node::open(Config::new(&path).max_log_bytes(1 << 20)).await.unwrap();
    node.execute("CREATE TABLE t(x)", ()).await.unwrap();
    node.close().await.unwrap();
    let state = path.join("state");
    let early: Vec<_> = contents(&state);
    let node = Node::open(Config::new(&path).max_log_bytes(1 << 20)).await.unwrap();
    for _ in 0..20 {
        node.execute("INSERT INTO t VALUES (?)", params![vec![7; 100_000]]).await.unwrap();
    }
    eventually("the log is purged", || async {
        (node.status().unwrap().purged_index > 8).then_some(())
    })
    .await;
    node.close().await.unwrap();
    assert!(check(&path).unwrap().ok);
    // Restore only the database from a copy.
    fs::remove_dir_all(&state).unwrap();
    fs::create_dir(&state).unwrap();
    for (file, bytes) in early {
        fs::write(file, bytes).unwrap();
    }
    let report = check(&path).unwrap();
    assert_eq!(codes(&report), ["CORRUPTION_DIRECTORY"]);
    let refused = Node::open(Config::new(&path)).await.unwrap_err();
    assert_eq!(
        (refused.kind(), refused.code().as_str()),
        (ErrorKind::Corruption, "CORRUPTION_DIRECTORY")
    );
    assert_eq!(recover_lost_quorum(&path).unwrap_err().code().as_str(), "CORRUPTION_DIRECTORY");
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_refuses_a_database_that_does_not_match_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node");
    let at = |time: &str| dir.path().join(time);
    Node::open(Config::new(&path)).await.unwrap().close().await.unwrap();
    copy_directory(&path, &at("empty"));
    standalone(&path).await;
    copy_directory(&path, &at("early"));
    let node = Node::open(Config::new(&path)).await.unwrap();
    copy_directory(&path.join("log"), &at("not closed").join("log"));
    node.execute("CREATE TABLE later(a)", ()).await.unwrap();
    node.close().await.unwrap();
    copy_directory(&path, &at("late"));
    // What a power cut may leave of the database, the log and the system database.
    for times @ [database, log, state] in [
        ["late", "early", "early"],
        ["late", "early", "empty"],
        ["late", "empty", "empty"],
        ["early", "not closed", "late"],
    ] {
        fs::remove_dir_all(&path).unwrap();
        copy_directory(&at(database), &path);
        for (time, folder) in [(log, "log"), (state, "state")] {
            fs::remove_dir_all(path.join(folder)).unwrap();
            copy_directory(&at(time).join(folder), &path.join(folder));
        }
        let refused = recover_lost_quorum(&path).expect_err(&format!("{times:?}"));
        assert_eq!(refused.code().as_str(), "CONFIG_RECOVERY");
        assert!(refused.message().contains("does not match its log"), "{times:?}: {refused}");

        // It is also refused after a start has purged the short log, or without the file's
        // position.
        match times {
            ["early", ..] => {
                if let Ok(node) = Node::open(Config::new(&path)).await {
                    _ = node.close().await;
                }
            }
            [.., "early"] => {
                fs::write(Places::load(&path).unwrap().paths("main").checksums, []).unwrap();
            }
            _ => continue,
        }
        let refused = recover_lost_quorum(&path).expect_err(&format!("{times:?} again"));
        assert!(refused.message().contains("does not match its log"), "{times:?}: {refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_refuses_a_database_whose_creation_the_log_has_lost() {
    for (has_place, loses_position) in [(false, false), (false, true), (true, false)] {
        let dir = tempfile::tempdir().unwrap();
        let places = Places::parse(&[dir.path().join("*.db")]).unwrap();
        let path = places.dir().to_owned();
        standalone(&path).await;
        if has_place {
            places.save().unwrap();
        }
        let early = tempfile::tempdir().unwrap();
        copy_directory(&path, early.path());
        let node = Node::open(Config::new(&path)).await.unwrap();
        let database = node.create_database("new.db", None).await.unwrap();
        database.execute("CREATE TABLE t(a)", ()).await.unwrap();
        node.close().await.unwrap();
        for folder in ["log", "state"] {
            fs::remove_dir_all(path.join(folder)).unwrap();
            copy_directory(&early.path().join(folder), &path.join(folder));
        }
        let files = Places::load(&path).unwrap().paths("new.db");
        if loses_position {
            fs::write(&files.checksums, []).unwrap();
        }

        let refused = recover_lost_quorum(&path).unwrap_err();
        assert_eq!(refused.code().as_str(), "CONFIG_RECOVERY");
        assert!(refused.message().contains(files.database.to_str().unwrap()), "{refused}");
        // As the error advises.
        fs::rename(&files.database, early.path().join("saved.db")).unwrap();
        recover_lost_quorum(&path).unwrap();
        let node = Node::open(Config::new(&path)).await.unwrap();
        let database = node.create_database("new.db", None).await.unwrap();
        database.execute("CREATE TABLE t(b)", ()).await.unwrap();
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_lost_its_majority_is_recovered_from_the_third() {
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)", ()).await.unwrap();
    for i in 0..30 {
        let node = &cluster.nodes[i % 3];
        node.execute("INSERT INTO t(x) VALUES (random())", ()).await.unwrap();
    }
    let nodes: Vec<&Node> = cluster.nodes.iter().collect();
    let before = equal_content(&nodes).await;
    let old_cluster = cluster.nodes[2].status().unwrap().cluster_id;
    for node in &cluster.nodes {
        node.close().await.unwrap();
    }
    let base = cluster.dir.path();
    // An old member whose disk survived.
    let kept = base.join("kept");
    copy_directory(&cluster.data_dir(0), &kept);
    fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    fs::remove_dir_all(cluster.data_dir(1)).unwrap();

    // Alone, the third cannot write.
    let third = cluster.config(2).timeout(Duration::from_secs(4));
    let node = Node::open(third.clone()).await.unwrap();
    let refused = node.execute("INSERT INTO t(x) VALUES (1)", ()).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Unavailable);
    node.close().await.unwrap();

    let report = check(third.dir()).unwrap();
    assert!(report.ok, "{report:?}");
    assert_eq!(report.members.len(), 3);
    let recovery = recover_lost_quorum(third.dir()).unwrap();
    assert_eq!(recovery.node_id, "n3");
    assert_ne!(recovery.cluster_id, old_cluster);
    let mut removed = recovery.removed.clone();
    removed.sort();
    assert_eq!(removed, ["n1", "n2"]);
    let report = check(third.dir()).unwrap();
    assert!(report.ok, "{report:?}");
    assert_eq!(report.cluster_id, recovery.cluster_id);
    assert_eq!(report.members.len(), 1);

    // The same options as before, but for the members that are gone.
    let address = cluster.addresses[2].clone();
    let node = Node::open(member(base, "n3", &address, &[])).await.unwrap();
    assert_eq!(node.content_hash().await.unwrap().hash, before.hash);
    assert_eq!(node.status().unwrap().cluster_id, recovery.cluster_id);
    node.execute("INSERT INTO t(x) VALUES ('after')", ()).await.unwrap();

    // Two fresh nodes, one with the name of a lost one.
    let mut nodes = vec![node];
    for id in ["n1", "n4"] {
        let config = member(base, id, &free_address(), &[&address]);
        nodes.push(Node::open(config).await.unwrap());
    }
    nodes[1].execute("INSERT INTO t(x) VALUES ('again')", ()).await.unwrap();
    for node in &nodes {
        let rows = query(node, "SELECT count(*) FROM t", Consistency::Linearizable).await.unwrap();
        assert_eq!(integer(&rows), 32);
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;

    // The old member gets an explanatory error, whether it asks to join or waits for its former
    // peers.
    for (listen, join) in [(free_address(), vec![address.clone()]), (free_address(), vec![])] {
        let old = Config::new(&kept)
            .node_id("n1")
            .listen(&listen)
            .advertise(&cluster.addresses[0])
            .join(join)
            .secret(SECRET)
            .timeout(Duration::from_secs(20));
        let refused = Node::open(old).await.unwrap_err();
        assert_eq!(refused.code().as_str(), "FORBIDDEN_CLUSTER", "{refused:?}");
        assert!(refused.message().contains("directory away"), "{refused}");
    }
    for node in &nodes {
        node.close().await.unwrap();
    }
    assert!(check(third.dir()).unwrap().ok);
}

/// The only voter needs nobody's vote, so it would accept writes beside its successor.
#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_does_not_restart_beside_its_recovered_learner() {
    let dir = tempfile::tempdir().unwrap();
    let (voter_address, learner_address) = (free_address(), free_address());
    let voter = member(dir.path(), "n1", &voter_address, &[]);
    let learner = member(dir.path(), "n2", &learner_address, &[&voter_address]).role(Role::Learner);
    let nodes = [Node::open(voter.clone()).await.unwrap(), Node::open(learner).await.unwrap()];
    nodes[0].execute("CREATE TABLE t(x)", ()).await.unwrap();
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in &nodes {
        node.close().await.unwrap();
    }

    let promoted = member(dir.path(), "n2", &learner_address, &[]);
    recover_lost_quorum(promoted.dir()).unwrap();
    let successor = Node::open(promoted.clone()).await.unwrap();
    let refused = Node::open(voter.clone()).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "FORBIDDEN_CLUSTER", "{refused:?}");
    assert!(refused.message().contains(&learner_address), "{refused}");
    successor.execute("INSERT INTO t VALUES ('successor')", ()).await.unwrap();

    // A supervisor keeps trying, also while the successor restarts.
    successor.close().await.unwrap();
    let refused = Node::open(voter.clone()).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "FORBIDDEN_CLUSTER", "{refused:?}");

    // The error also says how to keep the old cluster.
    assert!(refused.message().contains("quorumlite.superseded"), "{refused}");
    fs::remove_file(voter.dir().join("quorumlite.superseded")).unwrap();
    let node = Node::open(voter.clone()).await.unwrap();
    node.remove_member("n2", false, None).await.unwrap();
    node.close().await.unwrap();
    let successor = Node::open(promoted).await.unwrap();
    Node::open(voter).await.unwrap().close().await.unwrap();
    successor.close().await.unwrap();
}

/// Advice to start a first node would replace the data with an empty cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_a_cluster_without_a_majority_is_told_so() {
    let cluster = Cluster::start().await;
    for node in &cluster.nodes[1..] {
        node.close().await.unwrap();
    }
    let emptied = member(&cluster.dir.path().join("empty"), "n2", &free_address(), &[])
        .join([cluster.addresses[0].clone()])
        .timeout(Duration::from_secs(5))
        .start_timeout(Duration::from_secs(5));
    let refused = Node::open(emptied).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "JOIN_FAILED", "{refused:?}");
    assert!(refused.message().contains("needs a majority"), "{refused}");
    cluster.nodes[0].close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_recovery_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    standalone(dir.path()).await;
    // Simulate a crash right after the first step.
    let identity = dir.path().join("node");
    let text = fs::read_to_string(&identity).unwrap();
    let new_id = "0123456789abcdef0123456789abcdef";
    let lines: Vec<String> = text
        .lines()
        .map(|line| {
            if line.starts_with("cluster_id ") {
                format!("cluster_id {new_id}")
            } else {
                line.to_owned()
            }
        })
        .collect();
    fs::write(&identity, format!("{}\nrecovering\n", lines.join("\n"))).unwrap();
    let refused = Node::open(Config::new(dir.path())).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "CONFIG_RECOVERY");
    let report = check(dir.path()).unwrap();
    assert_eq!(codes(&report), ["CONFIG_RECOVERY"]);
    let recovery = recover_lost_quorum(dir.path()).unwrap();
    assert_eq!(recovery.cluster_id, new_id);
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    let rows = query(&node, "SELECT count(*) FROM t", Consistency::Session).await.unwrap();
    assert_eq!(integer(&rows), 50);
    node.close().await.unwrap();
    // Deliberately once more: another cluster id, the same data.
    let again = recover_lost_quorum(dir.path()).unwrap();
    assert_ne!(again.cluster_id, new_id);
    assert_eq!(again.removed, Vec::<String>::new());
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    let rows = query(&node, "SELECT count(*) FROM t", Consistency::Session).await.unwrap();
    assert_eq!(integer(&rows), 50);
    node.close().await.unwrap();
}
