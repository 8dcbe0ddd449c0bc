//! Copies of a member's directory: at another address for staging, and put back in its place.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite::{Config, Error, Node, Role, accept_move, check, recover_lost_quorum};

use crate::support::{
    Cluster, SECRET, copy_directory, equal_content, eventually, free_address, integer, member,
};

/// For an `open` that cannot succeed. It is longer than an election timeout.
const SHORT: Duration = Duration::from_secs(3);

/// How a directory was copied.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Method {
    Files,
    /// Nothing in it shows that it is a copy, as in a disk snapshot or a directory of 0.4.
    Snapshot,
}

fn copy(from: &Path, to: &Path, method: Method) {
    _ = fs::remove_dir_all(to);
    copy_directory(from, to);
    if method == Method::Snapshot {
        accept_move(to).unwrap();
    }
}

/// A cluster that has one row on all its nodes.
async fn production() -> Cluster {
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(x)", ()).await.unwrap();
    insert(&cluster.nodes[0]).await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster
}

async fn insert(node: &Node) {
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
}

async fn rows(node: &Node) -> i64 {
    integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap())
}

async fn close(nodes: &[Node]) {
    for node in nodes {
        node.close().await.unwrap();
    }
}

async fn open_all(configs: impl IntoIterator<Item = Config>) -> Vec<Node> {
    let opened = join_all(configs.into_iter().map(Node::open)).await;
    opened.into_iter().map(Result::unwrap).collect()
}

async fn refused(config: Config) -> Error {
    Node::open(config.timeout(SHORT)).await.expect_err("it is refused")
}

fn assert_names(error: &Error, command: &str, dir: &Path) {
    let command = format!("`quorumlite {command} {}`", dir.canonicalize().unwrap().display());
    assert!(error.message().contains(&command), "{error}");
}

/// Takes the addresses of stopped nodes, to find out whether anything dials them.
struct Tripwire(Vec<TcpListener>);

impl Tripwire {
    fn at(addresses: &[String]) -> Tripwire {
        Tripwire(addresses.iter().map(|address| TcpListener::bind(address).unwrap()).collect())
    }

    fn assert_untouched(self) {
        for listener in self.0 {
            listener.set_nonblocking(true).unwrap();
            assert!(listener.accept().is_err(), "{listener:?} was dialled");
        }
    }
}

/// Three other addresses, and a folder for their directories.
struct Staging {
    dir: tempfile::TempDir,
    addresses: Vec<String>,
}

impl Staging {
    fn new() -> Staging {
        let addresses = (0..3).map(|_| free_address()).collect();
        Staging { dir: tempfile::tempdir().unwrap(), addresses }
    }

    fn alone(&self, i: usize) -> Config {
        member(self.dir.path(), &format!("n{}", i + 1), &self.addresses[i], &[])
    }

    fn with_peers(&self, i: usize) -> Config {
        self.alone(i).peers(&self.addresses)
    }

    fn data_dir(&self, i: usize) -> PathBuf {
        self.alone(i).dir().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_for_staging_does_not_join_production_and_becomes_its_own_cluster() {
    let cluster = production().await;
    cluster.nodes[2].close().await.unwrap();
    let staging = Staging::new();
    let dir = staging.data_dir(2);
    for method in [Method::Files, Method::Snapshot] {
        let with_join = staging.alone(2).join([&staging.addresses[0]]);
        // Dropping the options after a refusal does not help either.
        for config in [staging.with_peers(2), with_join] {
            copy(&cluster.data_dir(2), &dir, method);
            assert_names(&refused(config).await, "recover", &dir);
            assert_names(&refused(staging.alone(2)).await, "recover", &dir);
        }
    }

    recover_lost_quorum(&dir).unwrap();
    let nodes = open_all((0..3).map(|i| staging.with_peers(i))).await;
    assert_eq!(rows(&nodes[0]).await, 1);
    nodes[2].execute("DELETE FROM t", ()).await.unwrap();
    assert_eq!(rows(&cluster.nodes[0]).await, 1);
    let members = cluster.nodes[0].status().unwrap().members;
    assert!(members.iter().all(|m| cluster.addresses.contains(&m.address)), "{members:?}");
    close(&nodes).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_a_learner_and_of_its_only_voter_dial_neither() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = [free_address(), free_address()];
    let voter = member(dir.path(), "n1", &addresses[0], &[]);
    let learner = member(dir.path(), "n2", &addresses[1], &[&addresses[0]]).role(Role::Learner);
    let first = Node::open(voter.clone()).await.unwrap();
    close(&[Node::open(learner.clone()).await.unwrap(), first]).await;

    let tripwire = Tripwire::at(&addresses);
    let staging = Staging::new();
    for (i, original) in [voter, learner].into_iter().enumerate() {
        copy(original.dir(), &staging.data_dir(i), Method::Files);
        let config = staging.alone(i).role(original.role).join([&staging.addresses[2]]);
        let error = refused(config).await;
        assert_eq!(error.code().as_str(), "CONFIG_COPIED", "{error}");
        assert_names(&error, "recover", &staging.data_dir(i));
    }
    tripwire.assert_untouched();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_dial_out_replica_does_not_dial_the_stored_members() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let replica = |name: &str, join: &str| {
        Config::new(dir.path().join(name)).role(Role::Learner).join([join]).secret(SECRET)
    };
    let server = Node::open(member(dir.path(), "n1", &address, &[])).await.unwrap();
    server.execute("CREATE TABLE t AS SELECT 1", ()).await.unwrap();
    let original = Node::open(replica("original", &address)).await.unwrap();
    equal_content(&[&server, &original]).await;
    original.close().await.unwrap();

    copy(&dir.path().join("original"), &dir.path().join("copy"), Method::Files);
    let staged = Node::open(replica("copy", &free_address()).timeout(SHORT)).await.unwrap();
    staged.execute("DELETE FROM t", ()).await.expect_err("it has no cluster");
    assert_eq!(rows(&server).await, 1);
    close(&[staged, server]).await;
}

/// It is also how a whole cluster moves to other machines.
#[tokio::test(flavor = "multi_thread")]
async fn copies_of_all_members_run_once_accepted_and_never_dial_the_originals() {
    let cluster = production().await;
    close(&cluster.nodes).await;
    let tripwire = Tripwire::at(&cluster.addresses);
    let staging = Staging::new();
    for i in 0..3 {
        copy(&cluster.data_dir(i), &staging.data_dir(i), Method::Files);
    }
    let errors = join_all((0..3).map(|i| refused(staging.with_peers(i)))).await;
    for (i, error) in errors.iter().enumerate() {
        assert_eq!(error.code().as_str(), "CONFIG_COPIED", "{error}");
        assert_names(error, "recover", &staging.data_dir(i));
        assert_names(error, "accept-move", &staging.data_dir(i));
        accept_move(staging.data_dir(i)).unwrap();
    }
    let nodes = open_all((0..3).map(|i| staging.with_peers(i))).await;
    insert(&nodes[0]).await;
    assert_eq!(rows(&nodes[2]).await, 2);
    close(&nodes).await;
    tripwire.assert_untouched();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_member_completes_a_rejoin_that_a_crash_has_interrupted() {
    let cluster = production().await;
    close(&cluster.nodes).await;
    let staging = Staging::new();
    for (i, method) in [Method::Snapshot, Method::Snapshot, Method::Files].into_iter().enumerate() {
        copy(&cluster.data_dir(i), &staging.data_dir(i), method);
    }
    let mut nodes = open_all((0..2).map(|i| staging.with_peers(i))).await;
    let marker = format!("{}\nvoter\n{}", "ab".repeat(16), staging.addresses[0]);
    fs::write(staging.data_dir(2).join("quorumlite.rejoining"), marker).unwrap();
    assert_eq!(refused(staging.alone(2)).await.code().as_str(), "CONFIG_COPIED");

    nodes.push(Node::open(staging.with_peers(2)).await.unwrap());
    assert_eq!(rows(&nodes[2]).await, 1);
    close(&nodes).await;
}

/// Their membership keeps the address of the third original.
#[tokio::test(flavor = "multi_thread")]
async fn snapshots_of_a_majority_pass_on_which_addresses_to_avoid() {
    let cluster = production().await;
    close(&cluster.nodes).await;
    let tripwire = Tripwire::at(&cluster.addresses);
    let staging = Staging::new();
    for i in 0..2 {
        copy(&cluster.data_dir(i), &staging.data_dir(i), Method::Snapshot);
    }
    close(&open_all((0..2).map(|i| staging.with_peers(i))).await).await;

    let mut nodes = open_all((0..2).map(|i| staging.with_peers(i))).await;
    let new = member(staging.dir.path(), "n4", &staging.addresses[2], &[&staging.addresses[0]]);
    nodes.push(Node::open(new).await.unwrap());
    nodes[2].transfer_leadership("n4", None).await.unwrap();
    insert(&nodes[2]).await;
    close(&nodes).await;
    tripwire.assert_untouched();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_needs_no_running_seed() {
    let mut cluster = production().await;
    // Its seed has been replaced.
    cluster.nodes[2].close().await.unwrap();
    cluster.nodes[2] = Node::open(cluster.config(2).join([free_address()])).await.unwrap();
    insert(&cluster.nodes[2]).await;
    // It moves while its seed is down, which it names in another spelling.
    cluster.nodes[2].close().await.unwrap();
    cluster.nodes[0].close().await.unwrap();
    let seed = cluster.addresses[0].replace("127.0.0.1", "localhost");
    let moved = cluster.config(2).listen(free_address()).join([seed]);
    cluster.nodes[2] = Node::open(moved).await.unwrap();
    insert(&cluster.nodes[2]).await;
    cluster.close().await;
}

/// The ways in which tools put the files of `from` back into `to`.
const RESTORES: [fn(&Path, &Path); 2] = [|from, to| copy(from, to, Method::Files), copy_directory];

#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_elects_no_leader_and_rejoins_once_a_majority_answers() {
    let mut cluster = production().await;
    let (dir, old) = (cluster.data_dir(1), cluster.dir.path().join("old"));
    cluster.nodes[1].close().await.unwrap();
    copy_directory(&dir, &old);
    cluster.nodes[1] = cluster.open(1).await.unwrap();
    // The second time, the copy is also older than the first rejoin.
    for (restore, expected) in RESTORES.into_iter().zip(2..) {
        cluster.nodes[2].close().await.unwrap();
        // Only the first has this write once the second has forgotten it.
        insert(&cluster.nodes[0]).await;
        close(&cluster.nodes[..2]).await;
        restore(&old, &dir);

        cluster.nodes[2] = cluster.open(2).await.unwrap();
        let error = refused(cluster.config(1)).await;
        assert_eq!(error.code().as_str(), "CONFIG_COPIED", "{error}");
        assert_names(&error, "accept-move", &dir);
        assert_eq!(check(&dir).unwrap().last_log_index, check(&old).unwrap().last_log_index);

        cluster.nodes[0] = cluster.open(0).await.unwrap();
        cluster.nodes[1] = cluster.open(1).await.unwrap();
        assert_eq!(rows(&cluster.nodes[1]).await, expected);
        eventually("three voters", || async {
            let members = cluster.nodes[0].status().unwrap().members;
            (members.iter().filter(|m| m.role == Role::Voter).count() == 3).then_some(())
        })
        .await;
        equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_from_when_it_was_the_only_voter_rejoins_the_grown_cluster() {
    let site = Staging::new();
    let (dir, old) = (site.data_dir(0), site.dir.path().join("old"));
    Node::open(site.alone(0)).await.unwrap().close().await.unwrap();
    copy_directory(&dir, &old);
    let mut nodes = open_all((0..3).map(|i| site.with_peers(i))).await;
    eventually("three voters", || async {
        let members = nodes[0].status().unwrap().members;
        (members.iter().filter(|m| m.role == Role::Voter).count() == 3).then_some(())
    })
    .await;
    nodes[0].close().await.unwrap();
    nodes[1].execute("CREATE TABLE t AS SELECT 1", ()).await.unwrap();

    // On a busy machine the leader's claim may come too late.
    let attempt = || async {
        copy(&old, &dir, Method::Files);
        let node = Node::open(site.alone(0)).await.ok()?;
        if !same_directory_id(&dir, &old) {
            return Some(node);
        }
        _ = node.close().await;
        None
    };
    let rejoined = eventually("it rejoins", attempt).await;
    assert_eq!(rows(&rejoined).await, 1);
    nodes[0] = rejoined;
    close(&nodes).await;
}

/// A rejoin writes another ID into the identity file.
fn same_directory_id(one: &Path, other: &Path) -> bool {
    fs::read(one.join("node")).unwrap() == fs::read(other.join("node")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_directory_and_a_copy_of_the_only_voter_just_open() {
    let cluster = production().await;
    close(&cluster.nodes).await;
    let renamed = tempfile::tempdir().unwrap();
    let configs = (0..2).map(|i| {
        let config = member(renamed.path(), &format!("n{}", i + 1), &cluster.addresses[i], &[]);
        fs::rename(cluster.data_dir(i), config.dir()).unwrap();
        config
    });
    let nodes = open_all(configs).await;
    assert_eq!(rows(&nodes[0]).await, 1);
    close(&nodes).await;

    let staging = Staging::new();
    let voter = Node::open(staging.alone(0)).await.unwrap();
    let learner = Node::open(staging.alone(1).join([&staging.addresses[0]])).await.unwrap();
    close(&[learner, voter]).await;
    let moved = member(renamed.path(), "n1", &staging.addresses[0], &[]);
    copy(&staging.data_dir(0), moved.dir(), Method::Files);
    let voter = Node::open(moved).await.unwrap();
    voter.execute("CREATE TABLE t(x)", ()).await.unwrap();
    voter.close().await.unwrap();
}
