//! What a device with a token may do, and which members it trusts across a rotation of their
//! credentials.

use quorumlite::{Config, Node, Result, Rights, Role};

use crate::support::authority::Authority;
use crate::support::files::{WAL, driver};
use crate::support::sessions::{connect, fails, run};
use crate::support::{ENDLESS_TIMEOUT, TEST_TIMEOUT, free_address, member, without_waiting};

async fn write(device: &Config) -> Result<()> {
    let node = Node::open(device.clone()).await?;
    let written = node.execute("SELECT 1", ()).await;
    node.close().await.and(written).map(drop)
}

async fn assert_distrusts(device: &Config) {
    let error = write(device).await.unwrap_err();
    assert_eq!(error.code().as_str(), "FORBIDDEN_TOKEN");
    assert!(error.message().contains("was not sent"), "{error}");
}

enum Stage {
    Old,
    Both,
    New,
}

/// Returns the member, with the new credentials.
async fn rotate(dir: &std::path::Path, secure: impl Fn(Config, Stage) -> Config) -> Node {
    let address = free_address();
    let plain = Config::new(dir.join("member")).listen(&address);
    let open = async |stage| Node::open(secure(plain.clone(), stage)).await.unwrap();
    let device = async |node: &Node, name: &str| {
        let token = node.issue_token(name, Rights::Write, None, None).await.unwrap();
        let config = Config::new(dir.join(name)).role(Role::Learner).join([&address]).token(&token);
        assert!(!format!("{config:?}").contains(&token));
        write(&config).await.unwrap();
        config
    };
    let node = open(Stage::Old).await;
    let present = device(&node, "present").await;
    let absent = device(&node, "absent").await;
    node.close().await.unwrap();

    let node = open(Stage::Both).await;
    write(&present).await.unwrap();
    node.close().await.unwrap();

    let node = open(Stage::New).await;
    write(&present).await.unwrap();
    assert_distrusts(&absent).await;
    device(&node, "absent").await;
    node.close().await.unwrap();

    // An attacker with the whole database and the retired credentials.
    let node = open(Stage::Old).await;
    assert_distrusts(&present).await;
    node.close().await.unwrap();
    open(Stage::New).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_follows_a_rotation_of_the_secret() {
    let dir = tempfile::tempdir().unwrap();
    let secure = |config: Config, stage| match stage {
        Stage::Old => config.secret("the old test secret"),
        Stage::Both => {
            config.secret("the new test secret").accepted_secrets(["the old test secret"])
        }
        Stage::New => config.secret("the new test secret"),
    };
    rotate(dir.path(), secure).await.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_follows_a_rotation_of_the_authority_and_checks_host_names() {
    let dir = tempfile::tempdir().unwrap();
    let old = Authority::new("old");
    let new = Authority::new("new");
    let both = dir.path().join("ca");
    std::fs::write(&both, [&old, &new].map(|a| std::fs::read(a.ca()).unwrap()).concat()).unwrap();
    let secure = |config: Config, stage| {
        let (ca, [cert, key]) = match stage {
            Stage::Old => (old.ca(), old.sign("n")),
            Stage::Both => (both.clone(), old.sign("n")),
            Stage::New => (new.ca(), new.sign("n")),
        };
        config.ca(ca).cert(cert).key(key)
    };
    let member = rotate(dir.path(), secure).await;
    let token = member.issue_token("named", Rights::Write, None, None).await.unwrap();
    let other_name = member.status().unwrap().address.unwrap().replace("127.0.0.1", "localhost");
    let device = Config::new(dir.path().join("named")).role(Role::Learner).token(token);
    assert_distrusts(&device.join([other_name])).await;
    member.close().await.unwrap();
}

/// A device that ignores its own checks meets those of the member, which the crate's unit tests
/// cover.
#[tokio::test(flavor = "multi_thread")]
async fn a_device_can_neither_take_the_write_lock_nor_send_pages() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let server = Node::open(member(dir.path(), "n1", &address, &[])).await.unwrap();
    server.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let token = server.issue_token("phone", Rights::Write, None, None).await.unwrap();
    let config = Config::new(dir.path().join("phone")).role(Role::Learner).join([&address]);
    let device = Node::open(config.token(token).timeout(ENDLESS_TIMEOUT)).await.unwrap();
    let backup = dir.path().join("backup.db");
    device.backup(&backup, Default::default()).await.unwrap();

    // Its transactions are optimistic, whatever they ask for.
    let session = connect(&device).await;
    run(&session, "BEGIN IMMEDIATE; INSERT INTO t VALUES (1)").await;
    server.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    run(&session, "COMMIT").await;

    let before = server.content_hash().await.unwrap().hash;
    // The leader could not validate this read.
    run(&session, "CREATE TEMP TABLE x(a); BEGIN; SELECT t.a FROM t, x; DELETE FROM t").await;
    assert_eq!(fails(&session, "COMMIT").await.code().as_str(), "FORBIDDEN_STATEMENT");
    assert_eq!(
        fails(&session, "PRAGMA case_sensitive_like = 1").await.code().as_str(),
        "FORBIDDEN_PRAGMA"
    );
    for error in [
        fails(&session, "VACUUM").await,
        device.load(&backup, Default::default()).await.unwrap_err(),
    ] {
        assert_eq!(error.code().as_str(), "FORBIDDEN_RIGHTS", "{error}");
    }
    let real = driver(&device);
    let refusals = tokio::task::spawn_blocking(move || {
        assert_eq!(real.query_row("SELECT sum(a) FROM t", [], |row| row.get(0)), Ok(3));
        for sql in ["BEGIN IMMEDIATE", "DELETE FROM t"] {
            real.execute_batch(sql).expect_err(sql);
        }
    });
    without_waiting(refusals).await.unwrap();
    assert_eq!(server.content_hash().await.unwrap().hash, before);
    device.close().await.unwrap();
    server.close().await.unwrap();
}

/// A member with the table `t`, and a device that may write to it.
async fn member_and_device(dir: &std::path::Path, address: &str) -> (Node, Node) {
    let server = Node::open(member(dir, "n1", address, &[])).await.unwrap();
    server.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let token = server.issue_token("phone", Rights::Write, None, None).await.unwrap();
    let config = Config::new(dir.join("phone")).role(Role::Learner).join([address]);
    let device = Node::open(config.token(token).timeout(TEST_TIMEOUT)).await.unwrap();
    (server, device)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sql_of_a_device_has_an_allow_list() {
    let dir = tempfile::tempdir().unwrap();
    let (server, device) = member_and_device(dir.path(), &free_address()).await;
    let session = connect(&device).await;
    for sql in [
        "INSERT INTO t SELECT sqlite_log(0, '') WHERE 0",
        "INSERT INTO t SELECT name FROM dbstat WHERE 0",
        "INSERT INTO t SELECT file FROM pragma_database_list WHERE 0",
    ] {
        // This leaves the statement in the leader's cache.
        server.execute(sql, ()).await.unwrap();
        let single = device.execute(sql, ()).await.expect_err(sql);
        run(&session, &format!("BEGIN; INSERT INTO t VALUES (1); {sql}")).await;
        for error in [single, fails(&session, "COMMIT").await] {
            assert_eq!(error.code().as_str(), "FORBIDDEN_STATEMENT", "{sql}: {error}");
        }
    }
    let listed = device.execute("PRAGMA database_list", ()).await.unwrap();
    assert_eq!(listed.rows.values()[0], [0.into(), "main".into(), "".into()]);

    run(&session, "INSERT INTO t SELECT value ->> 'a' FROM json_each('[{\"a\": 7}]')").await;
    run(&session, "INSERT INTO t VALUES (last_insert_rowid())").await;
    let stored = server.query("SELECT group_concat(a) FROM t", ()).await.unwrap();
    assert_eq!(stored.values()[0][0].as_str(), Some("7,1"));
    device.close().await.unwrap();
    server.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_tells_a_device_no_path() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let (server, device) = member_and_device(dir.path(), &address).await;
    let own = device.execute("DELETE FROM \"/own/name\"", ()).await.unwrap_err();
    assert!(own.message().contains("/own/name"), "{own}");

    server.close().await.unwrap();
    let wal = dir.path().join("n1").join(WAL);
    _ = std::fs::remove_file(&wal);
    std::fs::create_dir(&wal).unwrap();
    let server = Node::open(member(dir.path(), "n1", &address, &[])).await.unwrap();
    let folder = dir.path().file_name().unwrap().to_str().unwrap();
    let local = server.execute("DELETE FROM t", ()).await.unwrap_err();
    assert!(local.message().contains(folder), "{local}");
    let remote = device.execute("DELETE FROM t", ()).await.unwrap_err();
    assert!(!remote.message().contains(folder), "{remote}");
    assert_eq!(remote.code(), local.code(), "{remote}");
    device.close().await.unwrap();
    server.close().await.unwrap();
}
