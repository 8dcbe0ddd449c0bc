//! Status, events, administration, backups and loads in a client.

use std::io::Cursor;
use std::path::Path;
use std::time::Duration;

use quorumlite::{
    BackupFormat, BackupOptions, BackupStep, Event, EventKind, EventStream, LoadOptions, Node,
    ProblemCode, Value, VoterPolicy, WriteOptions,
};

use crate::common::eventually;
use crate::support::{Child, client_of, config, until_owner};

/// A client whose calls keep using the socket after the owner changes.
async fn attach(dir: &Path) -> Node {
    Node::open(config(dir).client_only(true)).await.unwrap()
}

async fn next_leader(events: &EventStream) -> Event {
    loop {
        let event = tokio::time::timeout(Duration::from_secs(30), events.next()).await;
        let event = event.unwrap().unwrap();
        if event.kind == EventKind::LeaderChanged && event.node_id.is_some() {
            return event;
        }
    }
}

/// Creates a table that is larger than one chunk of a transfer.
async fn fill(node: &Node) {
    node.execute("CREATE TABLE t AS SELECT zeroblob(1500000) AS a", ()).await.unwrap();
}

async fn assert_filled(node: &Node) {
    let rows = node.query("SELECT length(a) FROM t", ()).await.unwrap();
    assert_eq!(rows.values(), [[Value::Integer(1_500_000)]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn status_and_events_follow_the_owner() {
    let dir = tempfile::tempdir().unwrap();
    let first = Child::open(dir.path());
    let node = attach(dir.path()).await;
    let status = node.status().unwrap();
    let events = node.events().unwrap();
    assert_eq!((status.owner_pid, status.not_serving), (first.pid(), None));
    assert!(node.metrics_text().unwrap().contains("quorumlite_applied_index"));
    assert_eq!(next_leader(&events).await.node_id, Some(status.node_id.clone()));

    first.kill();
    let orphaned = || async { node.status().ok().filter(|status| status.not_serving.is_some()) };
    let orphaned = eventually("no owner", orphaned).await;
    assert_eq!(orphaned.problem(ProblemCode::NotServing), orphaned.not_serving);
    let not_serving = format!("quorumlite_serving{{node=\"{}\"}} 0\n", status.node_id);
    assert!(node.metrics_text().unwrap().contains(&not_serving));
    let second = Child::open(dir.path());
    assert_eq!(next_leader(&events).await.node_id, Some(status.node_id));
    eventually("the new owner's status", || async {
        node.status().ok().filter(|s| s.owner_pid == second.pid() && s.not_serving.is_none())
    })
    .await;
    node.close().await.unwrap();
    assert_eq!(node.status().unwrap_err().code().as_str(), "CLOSED");
    while events.next().await.is_some() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn administrative_calls_run_in_the_owner() {
    let dir = tempfile::tempdir().unwrap();
    let owner = Node::open(config(dir.path())).await.unwrap();
    let node = client_of(dir.path()).await;
    let index = node.execute("CREATE TABLE t(a)", ()).await.unwrap().index;
    let id = owner.status().unwrap().node_id;
    assert_eq!(node.wait_for_leader(None).await.unwrap(), id);
    assert_eq!(node.members().await.unwrap()[0].node_id, id);
    assert_eq!(node.content_hash().await.unwrap().hash, owner.content_hash().await.unwrap().hash);
    assert_eq!(node.stored_backups().await.unwrap(), None);
    node.sync_database().await.unwrap();
    assert!(owner.status().unwrap().durable_index >= index);
    node.keep_voters(Some(VoterPolicy::new(5)), None).await.unwrap();
    eventually("the policy", || async { owner.status().unwrap().voters.filter(|n| *n == 5) }).await;
    let refusal = node.promote("nobody", None).await.unwrap_err();
    assert_eq!(refusal.message(), owner.promote("nobody", None).await.unwrap_err().message());
    node.close().await.unwrap();
    owner.close().await.unwrap();
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_command_is_not_repeated_after_its_owner_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let owner = Child::open(dir.path());
    let node = client_of(dir.path()).await;
    owner.suspend();
    let mut command = Box::pin(node.resume());
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut command).await.is_err());
    assert_eq!(node.status().unwrap().owner_pid, owner.pid(), "the last answer");
    owner.kill();
    let error = command.await.unwrap_err();
    assert_eq!((error.code().as_str(), error.maybe_applied()), ("ATTACH_FAILED", true));
    node.resume().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_makes_and_loads_backups() {
    let home = tempfile::tempdir().unwrap();
    let node = client_of(&home.path().join("data")).await;
    let file = home.path().join("copy.db");
    fill(&node).await;
    let made = node.backup(&file, BackupOptions::default()).await.unwrap();
    assert_eq!(made.bytes, std::fs::metadata(&file).unwrap().len());
    let exists = node.backup(&file, BackupOptions::default()).await.unwrap_err();
    assert_eq!(exists.code().as_str(), "CONFIG_EXISTS");
    let bytes = node.serialize().await.unwrap();

    node.execute("DROP TABLE t", ()).await.unwrap();
    node.load(&file, LoadOptions::default()).await.unwrap();
    assert_filled(&node).await;
    node.execute("DROP TABLE t", ()).await.unwrap();
    node.load_from(Cursor::new(bytes), LoadOptions::default()).await.unwrap();
    assert_filled(&node).await;

    let script = node.begin_load();
    script.write(b"CREATE TABLE u(a); INSERT INTO u VALUES (1), (2);".to_vec()).await.unwrap();
    assert!(!script.is_database().await.unwrap());
    assert_eq!(script.run(WriteOptions::default()).await.unwrap().rows_affected, 2);
    let format = BackupFormat::Sql;
    let tables = vec!["u".to_owned()];
    let options = BackupOptions { format, tables, overwrite: true, ..BackupOptions::default() };
    node.backup(&file, options).await.unwrap();
    let dump = std::fs::read_to_string(&file).unwrap();
    assert!(dump.contains("CREATE TABLE u(a)") && !dump.contains("CREATE TABLE t"));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_and_a_load_continue_across_a_takeover() {
    let dir = tempfile::tempdir().unwrap();
    let target = tempfile::tempdir().unwrap();
    let owner = Child::open(dir.path());
    let node = client_of(dir.path()).await;
    let file = target.path().join("copy.db");
    fill(&node).await;
    let upload = node.begin_load();
    let bytes = node.serialize().await.unwrap();
    upload.write(bytes[..100_000].to_vec()).await.unwrap();
    node.execute("UPDATE t SET a = 1", ()).await.unwrap();
    let backup = node.begin_backup(Some(file.clone()), BackupOptions::default());
    assert!(matches!(backup.next().await.unwrap(), BackupStep::Progress(_)));
    owner.kill();
    until_owner(&node).await;
    while !matches!(backup.next().await.unwrap(), BackupStep::Done(_)) {}
    assert_eq!(std::fs::read_dir(target.path()).unwrap().count(), 1);
    upload.write(bytes[100_000..].to_vec()).await.unwrap();
    upload.finish(LoadOptions::default()).await.unwrap();
    assert_filled(&node).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporary_feed_survives_a_handover() {
    let dir = tempfile::tempdir().unwrap();
    let first = Child::open(dir.path());
    let _second = Child::open(dir.path());
    let node = attach(dir.path()).await;
    let feed = node.temporary_feed().await.unwrap();
    node.create_feed(&feed.name, Default::default()).await.unwrap();
    first.close();
    assert_eq!(node.feeds().await.unwrap()[0].name, feed.name);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_knows_whether_a_database_exists() {
    let dir = tempfile::tempdir().unwrap();
    let _owner = Child::open(dir.path());
    let node = attach(dir.path()).await;
    let other = attach(dir.path()).await;
    assert!(node.has_database("main").await.unwrap());
    assert!(!node.has_database("users/ann").await.unwrap());

    other.create_database("users/ann", None).await.unwrap();
    assert!(node.has_database("users/ann").await.unwrap());
    assert!(!node.has_database("users/*").await.unwrap());

    other.drop_database("users/ann").await.unwrap();
    assert!(!node.has_database("users/ann").await.unwrap());

    node.close().await.unwrap();
    assert_eq!(node.has_database("main").await.unwrap_err().code().as_str(), "CLOSED");
}
