use std::sync::Arc;

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use quorumlite_base::events::Events;
use quorumlite_log::{Log, LogOptions};
use quorumlite_system::{Database, Entry, EntryKind, Position};
use quorumlite_transport::{ClusterId, Local};
use tokio::net::TcpListener;

use super::*;
use crate::storage::state_machine::StateMachine;
use crate::types::NodeId;

struct Leader;

impl Local for Leader {
    fn node_id(&self) -> String {
        "n1".to_owned()
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        None
    }
}

/// While there is an image, no checkpoint is made and the log is not purged.
#[tokio::test(flavor = "multi_thread")]
async fn no_image_is_pinned_for_an_unresponsive_node() {
    let dir = tempfile::tempdir().unwrap();
    let (database, writer) = Database::open(dir.path()).unwrap();
    let log = Log::open(&dir.path().join("log"), LogOptions::default()).unwrap();

    let (mut machine, thread) =
        StateMachine::start(dir.path(), database.clone(), writer, &log).unwrap();
    machine.build_snapshot().await.unwrap();
    let snapshot = machine.get_current_snapshot().await.unwrap().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let client = Client::new(None, Arc::new(Leader));
    let transfers = Transfers::new(Events::default());
    let vote = Vote::new(1, NodeId::from("n1"));
    let sending = send(&client, &transfers, &address, "n2", None, &vote, snapshot);
    tokio::pin!(sending);
    tokio::select! {
        _ = &mut sending => panic!("nobody answers"),
        dialled = silent.accept() => drop(dialled.unwrap()),
    }
    assert!(database.image_applied().is_none());
    assert_eq!(machine.retention().limit(7), 7);
    let snapshot = machine.get_current_snapshot().await.unwrap().unwrap();
    let SnapshotData::Live(live) = snapshot.snapshot else { panic!("it is the live database") };
    let image = live.image().await.unwrap();
    assert!(database.image_applied().is_some(), "for one that does");
    drop(image);
    drop(machine);
    thread.join();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_image_reports_its_own_index() {
    let dir = tempfile::tempdir().unwrap();
    let (database, mut writer) = Database::open(dir.path()).unwrap();
    let mut apply = |index| {
        let kind = EntryKind::Blank;
        writer.apply(Entry { position: Position { term: 1, index }, kind }).unwrap();
    };
    apply(1);
    let image = database.image().unwrap();
    apply(2);
    let log = Log::open(&dir.path().join("log"), LogOptions::default()).unwrap();

    let (mut machine, thread) = StateMachine::start(dir.path(), database, writer, &log).unwrap();
    machine.build_snapshot().await.unwrap();
    let mut reported_index = async || {
        let snapshot = machine.get_current_snapshot().await.unwrap().unwrap();
        snapshot.meta.last_log_id.unwrap().index
    };
    assert_eq!(reported_index().await, 1);
    drop(image);
    assert_eq!(reported_index().await, 2);
    drop(machine);
    thread.join();
}

#[test]
fn the_timeout_scales_with_database_size() {
    let hours = |bytes| time_to_read(bytes).as_secs() / 3600;
    assert_eq!((hours(1 << 20), hours(1 << 40)), (0, 30));
}
