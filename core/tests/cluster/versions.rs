//! Mixed versions: which builds replicate to each other, and how a cluster upgrades.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Consistency, ErrorKind, Node, ProblemCode};

use crate::support::{
    ENDLESS_TIMEOUT, TEST_TIMEOUT, equal_content, eventually, free_address, integer, member, query,
    without_waiting,
};

fn config(dir: &Path, id: &str, address: &str, join: &[&str]) -> Config {
    let timeout = Duration::from_secs(3);
    member(dir, id, address, join).timeout(timeout).start_timeout(timeout)
}

/// Three members. The first bootstraps the cluster.
struct Members {
    dir: tempfile::TempDir,
    addresses: Vec<String>,
    nodes: Vec<Node>,
}

impl Members {
    async fn start() -> Members {
        let dir = tempfile::tempdir().expect("a directory");
        let addresses = (0..3).map(|_| free_address()).collect();
        let mut all = Members { dir, addresses, nodes: Vec::new() };
        for i in 0..3 {
            let node = Node::open(all.config(i)).await.expect("it opens");
            all.nodes.push(node);
        }
        all
    }

    fn config(&self, i: usize) -> Config {
        let join: Vec<&str> = if i == 0 { vec![] } else { vec![&self.addresses[0]] };
        member(self.dir.path(), &format!("n{}", i + 1), &self.addresses[i], &join)
    }

    /// Reopens a member as a build that supports `feature_versions`.
    async fn reopen_as_build(&mut self, i: usize, feature_versions: RangeInclusive<u32>) {
        self.nodes[i].close().await.expect("it closes");
        let config = self.config(i).pretended_feature_versions(feature_versions);
        self.nodes[i] = Node::open(config).await.expect("it opens again");
    }

    async fn write(&self, i: usize) {
        let write = "INSERT INTO t SELECT strftime('%f', 'now'), random()";
        self.nodes[i].execute(write, ()).await.expect("a write");
    }

    async fn all_equal(&self) {
        equal_content(&self.nodes.iter().collect::<Vec<_>>()).await;
    }

    async fn close(self) {
        for node in &self.nodes {
            node.close().await.expect("it closes");
        }
    }
}

fn cluster_feature_version(node: &Node) -> u32 {
    node.status().expect("a status").cluster_feature_version
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_the_build() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::open(Config::new(dir.path())).await.expect("it opens");
    let status = node.status().expect("a status");
    assert!(status.feature_version >= 1);
    assert_eq!(
        status.cluster_feature_version, status.feature_version,
        "a new database begins at the newest"
    );

    node.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_another_build_may_not_join() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = free_address();
    let b = free_address();
    let first = Node::open(member(dir.path(), "n1", &a, &[])).await.expect("it opens");
    for (feature_version, advice) in [(0, "upgrade \"n2\""), (u32::MAX, "upgrade \"n1\"")] {
        let other = member(dir.path(), "n2", &b, &[&a]);
        let other = other.pretended_feature_versions(feature_version..=feature_version);
        let other = other.timeout(ENDLESS_TIMEOUT);
        let error = without_waiting(Node::open(other)).await.expect_err("it is refused");
        assert_eq!(
            (error.kind(), error.code().as_str()),
            (ErrorKind::Forbidden, "FORBIDDEN_VERSION")
        );
        assert!(error.message().contains(advice), "{error}");
        // The refusal is recorded after the peer disconnects.
        let noted =
            || async { first.status().expect("a status").problem(ProblemCode::PeerRefused) };
        let refusal = eventually("a refusal", noted).await;
        assert!(refusal.contains("do not replicate"), "{refusal}");
    }
    first.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_an_incompatible_build_reads_but_neither_writes_nor_is_written_to() {
    let mut all = Members::start().await;
    let old = cluster_feature_version(&all.nodes[0]);
    all.nodes[0].execute("CREATE TABLE t(v)", ()).await.expect("a table");
    all.all_equal().await;
    all.nodes.pop().expect("n3").close().await.expect("it closes");
    all.nodes[0].remove_member("n3", false, None).await.expect("it is removed");
    for i in 0..2 {
        all.reopen_as_build(i, old..=old + 1).await;
    }
    let is_raised =
        || async { all.nodes.iter().all(|node| cluster_feature_version(node) > old).then_some(()) };
    eventually("the newer feature version", is_raised).await;

    let n3 = Node::open(config(all.dir.path(), "n3", &all.addresses[2], &[])).await;
    let n3 = n3.expect("it opens all the same");
    all.nodes[0].execute("INSERT INTO t VALUES (1)", ()).await.expect("a write without it");
    let rows = query(&n3, "SELECT count(*) FROM t", Consistency::Session).await.expect("a read");
    assert_eq!(integer(&rows), 0, "nothing reaches it");
    let error = n3.execute("INSERT INTO t VALUES (2)", ()).await.expect_err("a write");
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Forbidden, "FORBIDDEN_VERSION"));
    n3.close().await.expect("it closes");
    all.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_feature_version_rises_once_all_members_support_it() {
    let mut all = Members::start().await;
    let old = all.nodes[0].status().expect("a status").feature_version;
    let new = old + 1;
    all.nodes[0].execute("CREATE TABLE t(second, r)", ()).await.expect("a table");
    for i in 0..3 {
        // Newer builds act as both leaders and followers of older ones.
        for writer in 0..3 {
            all.write(writer).await;
        }
        assert!(
            all.nodes.iter().all(|node| cluster_feature_version(node) == old),
            "one does not know it"
        );
        all.reopen_as_build(i, old..=new).await;
    }
    for node in &all.nodes {
        eventually("the newer feature version is in force", || async {
            (cluster_feature_version(node) == new).then_some(())
        })
        .await;
    }

    for writer in 0..3 {
        all.write(writer).await;
    }

    all.all_equal().await;

    // A downgrade fails, whether with its data...
    all.nodes[2].close().await.expect("it closes");
    let error = Node::open(all.config(2)).await.expect_err("an older build");
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Config, "FORMAT_TOO_NEW"));
    assert!(error.message().contains("upgrade this node"), "{error}");
    // ...or without.
    let late = free_address();
    let n4 = config(all.dir.path(), "n4", &late, &[&all.addresses[0]]);
    let error = Node::open(n4.clone()).await.expect_err("an older build");
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Forbidden, "FORBIDDEN_VERSION"));
    assert!(error.message().contains("upgrade \"n4\""), "{error}");

    all.nodes[2] =
        Node::open(all.config(2).pretended_feature_versions(old..=new)).await.expect("it opens");
    // A later build drops the old feature version, so it must not receive such log entries.
    let n4 = n4.timeout(TEST_TIMEOUT).start_timeout(TEST_TIMEOUT);
    let n4 = n4.pretended_feature_versions(new..=new + 1);
    all.nodes.push(Node::open(n4).await.expect("it joins"));
    all.write(3).await;
    all.all_equal().await;
    assert!(all.nodes.iter().all(|node| cluster_feature_version(node) == new));
    all.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_refuses_data_at_a_feature_version_it_no_longer_supports() {
    let dir = tempfile::tempdir().expect("a directory");
    let open = |feature_versions| {
        Node::open(Config::new(dir.path()).pretended_feature_versions(feature_versions))
    };
    let node = Node::open(Config::new(dir.path())).await.expect("it opens");
    let old = node.status().expect("a status").feature_version;
    node.execute("CREATE TABLE t(v)", ()).await.expect("a table");
    node.close().await.expect("it closes");
    let error = open(old + 1..=old + 2).await.expect_err("it cannot read the log");
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Config, "FORMAT_TOO_OLD"));

    // Upgrade through a build that supports both.
    for feature_versions in [old..=old + 1, old + 1..=old + 2] {
        let newest = *feature_versions.end();
        let node = open(feature_versions).await.expect("it opens");
        assert_eq!(cluster_feature_version(&node), newest, "nobody else has to know it");
        node.execute("INSERT INTO t VALUES (1)", ()).await.expect("a write");
        node.close().await.expect("it closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_database_begins_at_the_newest_feature_version() {
    let dir = tempfile::tempdir().expect("a directory");
    // This also works if the build no longer supports the first version.
    let config = Config::new(dir.path()).pretended_feature_versions(90..=91);
    let node = Node::open(config.clone()).await.expect("it opens");
    assert_eq!(cluster_feature_version(&node), 91);
    node.execute("CREATE TABLE t(v)", ()).await.expect("a table");
    node.close().await.expect("it closes");
    let node = Node::open(config).await.expect("it opens again");
    assert_eq!(cluster_feature_version(&node), 91);
    node.close().await.expect("it closes");
}

/// Concurrently opens one peer for each range of feature versions.
async fn bootstrap(dir: &Path, feature_versions: &[RangeInclusive<u32>]) -> Vec<Node> {
    let addresses: Vec<_> = feature_versions.iter().map(|_| free_address()).collect();
    let opened = feature_versions.iter().zip(&addresses).enumerate().map(
        |(i, (feature_versions, address))| {
            let config = member(dir, &format!("n{}", i + 1), address, &[]);
            Node::open(
                config.peers(&addresses).pretended_feature_versions(feature_versions.clone()),
            )
        },
    );
    let opened = futures_util::future::join_all(opened).await;
    opened.into_iter().map(|node| node.expect("it opens")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_bootstraps_at_the_newest_feature_version_that_all_peers_support() {
    let dir = tempfile::tempdir().expect("a directory");
    let old = newest_feature_version().await;
    for feature_versions in [
        // The bootstrap node supports more versions than the last peer.
        [old..=old + 2, old..=old + 2, old..=old],
        [old..=old + 2, old..=old + 1, old..=old + 3],
        // No peer supports the first version.
        [old + 1..=old + 3, old + 2..=old + 4, old + 2..=old + 3],
    ] {
        let expected = *feature_versions.iter().map(RangeInclusive::end).min().expect("three");
        let dir = dir.path().join(expected.to_string());
        let nodes = bootstrap(&dir, &feature_versions).await;
        nodes[2].execute("CREATE TABLE t(v)", ()).await.expect("a write");
        equal_content(&nodes.iter().collect::<Vec<_>>()).await;
        for node in &nodes {
            assert_eq!(cluster_feature_version(node), expected, "{feature_versions:?}");
            node.close().await.expect("it closes");
        }
    }
}

/// The newest feature version of this build.
async fn newest_feature_version() -> u32 {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::open(Config::new(dir.path())).await.expect("it opens");
    let feature_version = node.status().expect("a status").feature_version;
    node.close().await.expect("it closes");
    feature_version
}
