//! The durable outbox over long times. `bindings-python/tests/test_outbox.py` covers the rest.

use quorumlite::{Config, Consistency, Node, Role, WriteOptions};

use crate::support::{SECRET, TEST_TIMEOUT, copy_directory, free_address, integer, member, query};

const DAY_US: i64 = 24 * 3600 * 1_000_000;

#[tokio::test(flavor = "multi_thread")]
async fn outcomes_survive_a_lost_acknowledgement_and_thirty_days_offline() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let server_after = |days: i64| {
        let config = member(&dir.path().join("server"), "n1", &address, &[]);
        Node::open(config.pretended_clock_us(days * DAY_US))
    };
    let device_in = |name: &str| {
        let config = Config::new(dir.path().join(name)).role(Role::Learner).secret(SECRET);
        Node::open(config.join([address.as_str()]).timeout(TEST_TIMEOUT))
    };
    let write_with_key = async |server: &Node| {
        let options = WriteOptions { key: Some("k".into()), timeout: None };
        server.execute_with("UPDATE t SET n = n + 100".into(), options).await.unwrap();
    };
    let server = server_after(0).await.unwrap();
    let schema = ["CREATE TABLE t(n)", "INSERT INTO t VALUES (0)", "CREATE TABLE later(a UNIQUE)"];
    server.execute_batch(schema).await.unwrap();
    write_with_key(&server).await;

    let device = device_in("sends").await.unwrap();
    device.suspend().await.unwrap();
    let outbox = device.outbox();
    outbox.add("UPDATE t SET n = n + 1", ()).await.unwrap();
    let failing = outbox.add("INSERT INTO later VALUES (1)", ()).await.unwrap();
    outbox.add("UPDATE t SET n = n + 2", ()).await.unwrap();
    device.close().await.unwrap();
    server.execute("INSERT INTO later VALUES (1)", ()).await.unwrap();
    // Sending changes no file, so this copy is the device after the answer was lost.
    copy_directory(&dir.path().join("sends"), &dir.path().join("unanswered"));
    let device = device_in("sends").await.unwrap();
    device.outbox().flush(None).await.unwrap();
    device.close().await.unwrap();
    server.close().await.unwrap();

    let server = server_after(30).await.unwrap();
    // The key has expired, so this is applied again.
    write_with_key(&server).await;
    // The rejected write would now succeed.
    server.execute("DELETE FROM later", ()).await.unwrap();
    let device = device_in("unanswered").await.unwrap();
    device.outbox().add("UPDATE t SET n = n + 4", ()).await.unwrap();
    device.outbox().flush(None).await.unwrap();
    let read = async |sql| integer(&query(&device, sql, Consistency::None).await.unwrap());
    assert_eq!(read("SELECT n FROM t").await, 207);
    assert_eq!(read("SELECT count(*) FROM later").await, 0);
    let rejected = device.outbox().rejected().await.unwrap();
    let [write] = &rejected[..] else { panic!("{rejected:?}") };
    assert_eq!(write.id, failing);
    assert!(write.error.as_ref().unwrap().message().contains("UNIQUE constraint failed"));
    device.close().await.unwrap();
    server.close().await.unwrap();
}
