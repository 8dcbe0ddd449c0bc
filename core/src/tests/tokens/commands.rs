//! What the commands of a `write` token can do.

use quorumlite_base::testing::free_address;
use quorumlite_cluster::proto;
use quorumlite_system::proto::{Device, OutboxPosition};
use quorumlite_transport::{Security, Token};
use tempfile::TempDir;

use super::{Caller, command, with_id, with_receipt};
use crate::tests::{SECRET, member};
use crate::{FeedOptions, Node, Rights, Statement};

const INSERT: &str = "INSERT INTO t VALUES (1)";

async fn start() -> (TempDir, Node, String) {
    let dir = tempfile::tempdir().unwrap();
    let node = member(dir.path(), "n1", &free_address(), &[]).await;
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let token = node.issue_token("till", Rights::Write, None, None).await.unwrap();
    (dir, node, token)
}

async fn rows(node: &Node) -> usize {
    node.query("SELECT * FROM t", ()).await.unwrap().values().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_rows_can_change() {
    let (_dir, node, token) = start().await;
    let schema =
        "CREATE INDEX i ON t(a); CREATE VIEW v AS SELECT 1; CREATE TABLE quorumlite_migrations(a);
                  CREATE TABLE u(a INTEGER PRIMARY KEY AUTOINCREMENT, b NOT NULL); ANALYZE;
                  CREATE TRIGGER g AFTER DELETE ON u BEGIN DELETE FROM quorumlite_migrations; END";
    node.execute_script(schema, Default::default()).await.unwrap();
    node.create_feed("f", FeedOptions::default()).await.unwrap();
    let device = Caller::new(&node, &token);
    let before = node.content_hash().await.unwrap().hash;

    // A member has just left each of these in the statement cache.
    for sql in ["DELETE FROM quorumlite_migrations", "DELETE FROM sqlite_sequence", "DELETE FROM u"]
    {
        node.execute(sql, ()).await.unwrap();
        assert_eq!(device.execute(command(&[sql.into()])).await, "FORBIDDEN_RIGHTS", "{sql}");
    }
    let texts = [
        "CREATE TABLE x(a)",
        "/* INSERT */ ;create table x AS SELECT 1",
        "CREATE TEMP TABLE x(a)",
        "CREATE INDEX x ON t(a)",
        "CREATE VIEW x AS SELECT 1",
        "CREATE VIRTUAL TABLE x USING fts5(a)",
        "CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT 1; END",
        "DROP TABLE t",
        "DROP INDEX i",
        "DROP VIEW v",
        "DROP TRIGGER g",
        "ALTER TABLE t RENAME TO x",
        "ALTER TABLE t RENAME a TO x",
        "ALTER TABLE t ADD x",
        "ALTER TABLE u DROP b",
        "ALTER TABLE t ADD CHECK (a > 0)",
        "ALTER TABLE t ALTER a SET NOT NULL",
        "ALTER TABLE u ALTER b DROP NOT NULL",
        "ANALYZE",
        "ANALYZE t",
        "REINDEX",
        "ATTACH ':memory:' AS x",
        "PRAGMA user_version = 1",
        "PRAGMA main.\"application_id\"(1)",
        "INSERT INTO quorumlite_conditions(name, token) VALUES ('l', 1)",
        "PRAGMA incremental_vacuum",
        "PRAGMA optimize",
    ];
    for statement in texts.map(Statement::from) {
        let batch = [INSERT.into(), statement.clone()];
        let transaction =
            proto::Write { steps: vec![proto::Step::default(); 2], ..command(&batch) };
        for command in [command(&batch[1..]), command(&batch), transaction] {
            assert_eq!(device.execute(command).await, "FORBIDDEN_RIGHTS", "{}", statement.sql);
        }
    }
    // No one may run these.
    for sql in [
        "VACUUM",
        "COMMIT",
        "PRAGMA writable_schema = ON",
        "PRAGMA ignore_check_constraints = ON",
        "PRAGMA auto_vacuum = FULL",
        "PRAGMA secure_delete = ON",
        "PRAGMA foreign_keys = OFF",
        "DELETE FROM sqlite_dbpage",
        "DELETE FROM sqlite_schema",
        "DELETE FROM sqlite_stat1",
        "SELECT * FROM pragma_optimize",
        "RELEASE quorumlite_request",
    ] {
        assert_ne!(device.execute(command(&[sql.into()])).await, "ok", "{sql}");
    }
    assert_eq!(node.content_hash().await.unwrap().hash, before);
    assert_eq!(device.execute(command(&["INSERT INTO u(b) VALUES (1)".into()])).await, "ok");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn implausible_fields_are_refused() {
    let (_dir, node, token) = start().await;
    let device = Caller::new(&node, &token);
    let insert = || command(&[INSERT.into()]);
    let huge = proto::Write { statements: vec![proto::Statement::default(); 400_000], ..insert() };
    assert_eq!(device.execute(huge).await, "FORBIDDEN_RIGHTS");
    let step = proto::Step { timestamp_us: i64::MIN, ..Default::default() };
    for malformed in [
        with_id(insert(), |id| id.sequence = u64::MAX),
        with_id(insert(), |id| id.acked_below = u64::MAX),
        with_receipt(insert(), |receipt| receipt.key = vec![1]),
        proto::Write { steps: vec![step], ..insert() },
    ] {
        assert_eq!(device.execute(malformed).await, "MALFORMED_MESSAGE");
    }
    let outbox = Some(OutboxPosition { device: 0, sequence: 1, ..Default::default() });
    let of_a_member = with_receipt(insert(), |receipt| receipt.outbox = outbox);
    assert_eq!(device.execute(of_a_member).await, "OUTBOX_MAYBE_APPLIED");
    assert_eq!(rows(&node).await, 0);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn request_ids_and_keys_belong_to_one_device_and_survive_a_renewal() {
    let (_dir, node, token) = start().await;
    let second = node.issue_token("second", Rights::Write, None, None).await.unwrap();
    let keyed = || with_receipt(command(&[INSERT.into()]), |receipt| receipt.key = vec![2; 32]);
    let resent = command(&[INSERT.into()]);
    let send = async |caller: Caller| {
        for command in [resent.clone(), keyed()] {
            assert_eq!(caller.execute(command).await, "ok");
        }
        rows(&node).await
    };
    assert_eq!(send(Caller::new(&node, &token)).await, 2);
    assert_eq!(send(Caller::new(&node, &second)).await, 4);
    assert_eq!(send(Caller::with(&node, &Security::Secret(SECRET.into(), Vec::new()))).await, 6);
    let renewed = node.issue_token("till", Rights::Write, None, None).await.unwrap();
    assert_eq!(send(Caller::new(&node, &renewed)).await, 6);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_missed_a_revocation_cannot_pass_on_a_write() {
    let (_dir, node, token) = start().await;
    let Token { credential, device_id: id, .. } = token.parse().unwrap();
    let device = Some(Device { id, key_hash: credential.key_hash().into(), name: credential.name });
    let relayed =
        || with_receipt(command(&[INSERT.into()]), |receipt| receipt.device = device.clone());
    let relay = Caller::with(&node, &Security::Secret(SECRET.into(), Vec::new()));
    assert_eq!(relay.execute(relayed()).await, "ok");
    node.revoke_token("till").await.unwrap();
    assert_eq!(relay.execute(relayed()).await, "FORBIDDEN_TOKEN");
    assert_eq!(rows(&node).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_missed_an_update_cannot_pass_on_a_write() {
    let (_dir, node, token) = start().await;
    let Token { credential, device_id: id, .. } = token.parse().unwrap();
    let device = Some(Device { id, key_hash: credential.key_hash().into(), name: credential.name });
    let relayed =
        || with_receipt(command(&[INSERT.into()]), |receipt| receipt.device = device.clone());
    let relay = Caller::with(&node, &Security::Secret(SECRET.into(), Vec::new()));
    assert_eq!(relay.execute(relayed()).await, "ok");
    node.update_token("till", None, None, Some(vec!["main".into()])).await.unwrap();
    assert_eq!(relay.execute(relayed()).await, "FORBIDDEN_RIGHTS");
    node.update_token("till", None, Some(Vec::new()), Some(Vec::new())).await.unwrap();
    assert_eq!(relay.execute(relayed()).await, "FORBIDDEN_DATABASE");
    assert_eq!(rows(&node).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_from_an_outbox_keeps_its_outcome_when_its_database_becomes_read_only() {
    let (_dir, node, token) = start().await;
    let device = token.parse::<Token>().unwrap().device_id;
    let write = |sequence| {
        let position = OutboxPosition { device, sequence, ..Default::default() };
        with_receipt(command(&[INSERT.into()]), |receipt| receipt.outbox = Some(position))
    };
    let caller = Caller::new(&node, &token);
    assert_eq!(caller.execute(write(1)).await, "ok");
    node.update_token("till", Some(Rights::Read), None, None).await.unwrap();
    assert_eq!(caller.execute(write(1)).await, "ok");
    assert_eq!(caller.execute(write(2)).await, "FORBIDDEN_RIGHTS");
    assert_eq!(rows(&node).await, 1);
    node.close().await.unwrap();
}
