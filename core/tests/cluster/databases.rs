//! Creating, dropping and migrating databases, and their independence of each other.

use std::time::Duration;

use quorumlite::{Consistency, Database, FeedOptions, Migration, Migrations, Node, WriteOptions};

use crate::support::files::{contents, flip_bit};
use crate::support::sessions::{assert_waits, connect, run};
use crate::support::{Cluster, equal_content, integer, query};

fn migrations(count: usize) -> Vec<Migration> {
    let all = ["CREATE TABLE t(a)", "CREATE UNIQUE INDEX i ON t(a)"].into_iter().zip(1..);
    all.take(count).map(|(sql, version)| Migration::sql(version, "step", sql)).collect()
}

async fn create(node: &Node, name: &str) -> Database {
    node.create_database(name, Some(migrations(1).into())).await.unwrap()
}

async fn count(node: &Node, name: &str, table: &str) -> i64 {
    let database = node.database(name).await.unwrap();
    let sql = format!("SELECT count(*) FROM {table}");
    integer(&query(&database, &sql, Consistency::Linearizable).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_name_or_migration_creates_nothing() {
    let cluster = Cluster::start().await;
    let node = &cluster.nodes[1];
    let attempts = cluster.nodes.iter().map(|node| node.create_database("a", None));
    let codes = futures_util::future::join_all(attempts).await.into_iter();
    let codes =
        Vec::from_iter(codes.filter_map(|result| Some(result.err()?.code().as_str().to_owned())));
    assert_eq!(codes, ["CONFIG_EXISTS"; 2]);

    let failing =
        Migrations::List(vec![Migration::sql(1, "wrong", "CREATE TABLE t(a); DROP TABLE u")]);
    assert!(node.create_database("b", Some(failing)).await.is_err());
    for (error, code) in [
        (node.create_database("../b", None).await.unwrap_err(), "CONFIG_INVALID"),
        (node.create_database("main", None).await.unwrap_err(), "CONFIG_EXISTS"),
        (node.database("b").await.unwrap_err(), "CONFIG_DATABASE_UNKNOWN"),
        (node.database("*").await.unwrap_err(), "CONFIG_DATABASE_UNKNOWN"),
        (node.drop_database("b").await.unwrap_err(), "CONFIG_DATABASE_UNKNOWN"),
        (node.drop_database("main").await.unwrap_err(), "CONFIG_INVALID"),
    ] {
        assert_eq!(error.code().as_str(), code, "{error}");
    }
    for node in &cluster.nodes {
        assert_eq!(node.databases().await.unwrap(), ["main", "a"]);
        assert!(node.has_database("main").await.unwrap());
        assert!(node.has_database("a").await.unwrap());
        for name in ["b", "../b", "A", "*", "a*", ""] {
            assert!(!node.has_database(name).await.unwrap(), "{name}");
        }
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_feeds_belong_to_one_database_and_end_with_it() {
    let mut cluster = Cluster::start().await;
    let node = cluster.nodes[1].clone();
    let write = async |database: &Database| {
        let options = WriteOptions { key: Some("first".into()), ..Default::default() };
        database.execute_with("INSERT INTO t VALUES (1)".into(), options).await
    };
    let ann = create(&node, "ann").await;
    let bob = create(&node, "bob").await;
    for database in [&ann, &bob] {
        database.create_feed("audit", FeedOptions::default()).await.unwrap();
        write(database).await.unwrap();
        write(database).await.unwrap();
        assert_eq!(database.read_feed("audit", None, None).await.unwrap().len(), 1);
    }
    assert_eq!(node.feeds().await.unwrap(), []);
    let live = ann.watch("SELECT * FROM t", ()).await.unwrap();
    live.next(None).await.unwrap();

    // One node misses the drop, and the new database of the same name.
    cluster.nodes[2].close().await.unwrap();
    cluster.nodes[0].drop_database("ann").await.unwrap();
    assert_eq!(
        ann.execute("CREATE TABLE u(a)", ()).await.unwrap_err().code().as_str(),
        "CONFIG_DATABASE_UNKNOWN"
    );
    assert_eq!(
        ann.query("SELECT * FROM t", ()).await.unwrap_err().code().as_str(),
        "CONFIG_DATABASE_UNKNOWN"
    );
    assert!(live.next(None).await.is_err());
    assert_eq!(node.databases().await.unwrap(), ["main", "bob"]);

    let ann = create(&node, "ann").await;
    assert_eq!(ann.feeds().await.unwrap(), []);
    assert_eq!(bob.feeds().await.unwrap()[0].name, "audit");
    assert_eq!(count(&node, "ann", "t").await, 0);
    write(&ann).await.unwrap();
    cluster.nodes[2] = cluster.open(2).await.unwrap();
    assert_eq!(count(&cluster.nodes[2], "ann", "t").await, 1);
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn migrating_many_continues_after_a_failure() {
    let cluster = Cluster::start().await;
    let node = &cluster.nodes[1];
    for i in 0..20 {
        create(node, &format!("users/{i}")).await;
    }
    create(node, "teams/1").await;
    let faulty = node.database("users/7").await.unwrap();
    faulty.execute("INSERT INTO t VALUES (1), (1)", ()).await.unwrap();

    let mut seen = Vec::new();
    let error =
        node.migrate_databases("users/*", migrations(2), |now| seen.push(now)).await.unwrap_err();
    assert!(error.message().contains("users/7") && error.message().contains("1 of 20"), "{error}");
    assert_eq!(seen.last().map(|now| (now.done, now.migrated, now.failed)), Some((20, 19, 1)));

    faulty.execute("DELETE FROM t", ()).await.unwrap();
    assert_eq!(
        cluster.nodes[2].migrate_databases("users/*", migrations(2), drop).await.unwrap(),
        1
    );
    assert_eq!(count(node, "users/7", "quorumlite_migrations").await, 2);
    assert_eq!(count(node, "teams/1", "quorumlite_migrations").await, 1);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_and_their_waiters_delay_only_their_own_database() {
    let cluster = Cluster::start().await;
    create(&cluster.nodes[0], "free").await;
    let mut holders = Vec::new();
    let mut waiters = Vec::new();
    for (i, node) in cluster.nodes.iter().enumerate() {
        let holder = connect(&create(node, &format!("busy/{i}")).await).await;
        run(&holder, "BEGIN IMMEDIATE; INSERT INTO t VALUES (1)").await;
        holders.push(holder);
        for node in cluster.nodes.iter().cycle().take(30) {
            let busy = node.database(&format!("busy/{i}")).await.unwrap();
            waiters.push(tokio::spawn(async move {
                busy.execute("INSERT INTO t VALUES (2)", ()).await
            }));
        }
    }
    let busy = cluster.nodes[0].database("busy/0").await.unwrap();
    busy.enqueue("INSERT INTO t VALUES (3)", ()).await.unwrap();
    assert_waits(&mut waiters[0]).await;
    for node in &cluster.nodes {
        let free = node.database("free").await.unwrap();
        free.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
        free.enqueue("INSERT INTO t VALUES (1)", ()).await.unwrap();
        free.flush(None).await.unwrap();
        run(&connect(&free).await, "BEGIN IMMEDIATE; INSERT INTO t VALUES (1); COMMIT").await;
    }
    assert_eq!(count(&cluster.nodes[2], "free", "t").await, 9);
    assert!(waiters.iter().all(|waiter| !waiter.is_finished()));
    for holder in holders {
        run(&holder, "COMMIT").await;
    }
    for waiter in waiters {
        waiter.await.unwrap().unwrap();
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_without_a_copy_stops_only_its_own_database() {
    let dir = tempfile::tempdir().unwrap();
    let config = quorumlite::Config::new(dir.path()).timeout(Duration::from_secs(5));
    let node = Node::open(config.clone()).await.unwrap();
    create(&node, "sound").await;
    create(&node, "damaged").await.execute("INSERT INTO t VALUES ('sentinel')", ()).await.unwrap();
    node.close().await.unwrap();
    for (path, bytes) in contents(dir.path()) {
        let at = bytes.windows(8).position(|window| window == b"sentinel");
        if let Some(at) = at.filter(|_| bytes.starts_with(b"SQLite format 3")) {
            flip_bit(&dir.path().join(path), at, 0);
        }
    }
    let node = Node::open(config).await.unwrap();
    let damaged = node.database("damaged").await.unwrap();
    let sound = node.database("sound").await.unwrap();
    let error = damaged.query("SELECT * FROM t", ()).await.unwrap_err();
    assert_eq!(error.kind(), quorumlite::ErrorKind::Corruption, "{error}");
    assert!(damaged.execute("INSERT INTO t VALUES (1)", ()).await.is_err());
    sound.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    assert_eq!(count(&node, "sound", "t").await, 1);
    node.drop_database("damaged").await.unwrap();
    node.close().await.unwrap();
}
