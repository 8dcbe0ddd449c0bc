//! Requests through a member, and the loss of the connection.

use quorumlite::{EventKind, ReadOptions, SessionOptions};

use super::*;
use crate::support::sessions::fails;
use crate::support::{Cluster, TEST_TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_relays_every_call_and_can_be_lost() {
    let cluster = Cluster::start().await;
    let phone = Node::open(replica(cluster.dir.path(), &cluster.addresses[1])).await.unwrap();
    run(&phone, "CREATE TABLE t(v NOT NULL)").await;
    let refused = phone.execute("INSERT INTO t VALUES (NULL)", ()).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "SQLITE_CONSTRAINT_NOTNULL");
    let levels = [Consistency::Acknowledged, Consistency::Linearizable];
    for (rows, level) in (1..).zip(levels) {
        insert(&cluster.nodes[0]).await;
        assert_eq!(integer(&query(&phone, COUNT, level).await.unwrap()), rows);
    }
    let session = phone.session(Default::default()).unwrap();
    for begin in ["BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        for sql in [begin, "INSERT INTO t SELECT count(*) FROM t", "COMMIT"] {
            session.execute(sql, ()).await.unwrap();
        }
    }
    let lock = phone.lock("job", Default::default()).await.unwrap();
    assert!(cluster.nodes[2].try_lock("job", Default::default()).await.unwrap().is_none());
    lock.release().await.unwrap();
    assert_eq!(cluster.nodes[0].members().await.unwrap().len(), 3);

    phone.transfer_leadership("n2", None).await.unwrap();
    // It leads now, and is the only address in `join`.
    cluster.nodes[1].close().await.unwrap();
    insert(&phone).await;
    assert_eq!((local_count(&phone).await, images(&phone)), (5, 1));
    phone.close().await.unwrap();
    let phone = Node::open(replica(cluster.dir.path(), &cluster.addresses[1])).await.unwrap();
    insert(&phone).await;
    equal_content(&[&phone, &cluster.nodes[0]]).await;
    phone.close().await.unwrap();
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offline_replica_opens_reads_and_reports_its_state() {
    let site = Site::start(|config| config).await;
    let phone = site.open_replica().await;
    insert(&phone).await;
    site.proxy.set_blocked(true);
    assert_eq!(local_count(&phone).await, 1);
    phone.close().await.unwrap();

    let phone = site.open_replica().await;
    let status = phone.status().unwrap();
    let events = phone.events().unwrap();
    assert_eq!((status.connected, status.staleness_us), (false, None));
    assert_eq!(local_count(&phone).await, 1);
    assert_eq!(phone.execute("DELETE FROM t", ()).await.unwrap_err().code().as_str(), "OFFLINE");
    let current = query(&phone, COUNT, Consistency::Linearizable).await;
    assert_eq!(current.unwrap_err().code().as_str(), "OFFLINE");

    site.proxy.set_blocked(false);
    insert(&phone).await;
    for kind in [EventKind::Disconnected, EventKind::Connected] {
        assert_eq!(events.next().await.unwrap().kind, kind);
    }
    until(&phone, "an idle period", |s| s.connected && s.staleness_us > Some(700_000)).await;
    let consistency = Some(Consistency::None);
    let max_staleness = Some(Duration::from_millis(700));
    let recent = ReadOptions { consistency, max_staleness, ..Default::default() };
    assert_eq!(integer(&phone.query_with(COUNT.into(), recent).await.unwrap()), 2);

    phone.suspend().await.unwrap();
    assert_eq!(phone.execute("DELETE FROM t", ()).await.unwrap_err().code().as_str(), "SUSPENDED");
    insert(&site.server).await;
    assert_eq!(local_count(&phone).await, 2);
    phone.resume().await.unwrap();
    site.finish(phone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offline_replica_does_not_wait_for_the_write_lock() {
    let site = Site::start(|config| config).await;
    site.open_replica().await.close().await.unwrap();
    site.proxy.set_blocked(true);
    let phone = site.open_replica().await;
    let refusal = async || {
        // Only the request for the lock needs the network.
        let consistency = Some(Consistency::None);
        let timeout = Some(10 * TEST_TIMEOUT);
        let options = SessionOptions { consistency, timeout, ..Default::default() };
        let session = phone.session(options).unwrap();
        session.execute("BEGIN", ()).await.unwrap();
        let write = fails(&session, "INSERT INTO t VALUES (1)");
        tokio::time::timeout(TEST_TIMEOUT, write).await.expect("it does not wait")
    };
    assert_eq!(refusal().await.code().as_str(), "OFFLINE");
    phone.suspend().await.unwrap();
    assert_eq!(refusal().await.code().as_str(), "SUSPENDED");
    phone.close().await.unwrap();
    site.server.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_options_are_refused() {
    let site = Site::start(|config| config).await;
    let code = async |config| Node::open(config).await.unwrap_err().code().as_str().to_owned();
    assert_eq!(code(site.replica().secret("another test secret")).await, "FORBIDDEN_CREDENTIALS");
    let nowhere = replica(site.dir.path(), &free_address()).timeout(Duration::from_millis(200));
    assert_eq!(code(nowhere).await, "JOIN_FAILED");
    let plain = Config::new(site.replica().dir()).role(Role::Learner).join(["192.0.2.1:7001"]);
    assert_eq!(code(plain).await, "CONFIG_INVALID");

    site.open_replica().await.close().await.unwrap();
    assert_eq!(code(Config::new(site.replica().dir())).await, "CONFIG_INVALID");
    assert_eq!(code(site.replica().listen(free_address())).await, "CONFIG_INVALID");
    site.server.close().await.unwrap();
    let former = Config::new(site.config.dir()).role(Role::Learner).join([free_address()]);
    assert_eq!(code(former).await, "CONFIG_INVALID");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_the_name_of_the_only_voter_never_leads() {
    let site = Site::start(|config| config).await;
    for _ in 0..2 {
        let phone = Node::open(site.replica().node_id("n1")).await.unwrap();
        insert(&phone).await;
        phone.close().await.unwrap();
    }
    assert_eq!(local_count(&site.server).await, 2);
    site.server.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_write_finds_a_half_open_connection_and_is_applied_once() {
    let site = Site::start(|config| config).await;
    let phone = site.open_replica().await;
    site.proxy.silence();
    insert(&phone).await;
    let events = phone.events().unwrap();
    for rows in 2..30 {
        let cut = async {
            tokio::time::sleep(Duration::from_millis(rows as u64)).await;
            site.proxy.cut();
        };
        tokio::join!(insert(&phone), cut);
        assert_eq!(local_count(&phone).await, rows);
        // The status may still show the old connection. A cut during the next handshake would
        // fail the next write with `OFFLINE`.
        let reconnected = async {
            for kind in [EventKind::Disconnected, EventKind::Connected] {
                while events.next().await.unwrap().kind != kind {}
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, reconnected).await.unwrap();
    }
    site.finish(phone).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_replica_leaves_a_member_that_has_no_leader() {
    let cluster = Cluster::start().await;
    let phone = Node::open(replica(cluster.dir.path(), &cluster.addresses[2])).await.unwrap();
    cluster.nodes[0].remove_member("n3", false, None).await.unwrap();
    let removed = &cluster.nodes[2];
    eventually("n3 stops serving", || async { removed.status().unwrap().not_serving }).await;
    run(&cluster.nodes[0], "CREATE TABLE t(v)").await;
    equal_content(&[&phone, &cluster.nodes[0]]).await;
    phone.close().await.unwrap();
    cluster.close().await;
}
