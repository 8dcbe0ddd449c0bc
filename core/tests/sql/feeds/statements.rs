//! Runs `statements.toml`: statements that SQLite's hooks or other databases report incompletely.

use std::collections::BTreeMap;

use quorumlite::ErrorKind;
use serde::Deserialize;

use super::{Consumer, open_in_memory};
use crate::support::sessions::{connect, run};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    #[serde(default)]
    setup: Vec<String>,
    run: Vec<String>,
    feed: Vec<String>,
}

async fn check(group: &str) {
    let groups: BTreeMap<String, BTreeMap<String, Case>> =
        toml::from_str(include_str!("statements.toml")).unwrap();
    let mut failures = Vec::new();
    for (name, case) in &groups[group] {
        let node = open_in_memory().await;
        let session = connect(&node).await;
        run(&session, "CREATE TABLE t(k INTEGER PRIMARY KEY, v UNIQUE)").await;
        run(&session, "INSERT INTO t VALUES (1, 'a'), (2, 'b')").await;
        for sql in &case.setup {
            session.execute(sql, ()).await.expect(sql);
        }
        let mut consumer = Consumer::create(&node, false).await;
        for sql in &case.run {
            let error = session.execute(sql.trim_start_matches('!'), ()).await.err();
            let expected = sql.starts_with('!').then_some(ErrorKind::Constraint);
            assert_eq!(error.as_ref().map(|e| e.kind()), expected, "{name}: {sql}: {error:?}");
        }
        let found = consumer.lines().await;
        if found != case.feed {
            failures.push(format!("{name}: expected {:?}, found {found:?}", case.feed));
        }
        node.close().await.unwrap();
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_changed_row_is_reported() {
    check("rows").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_those_that_a_query_returns() {
    check("values").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schema_changes_are_reported_in_order() {
    check("schema").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_changes_are_omitted() {
    check("rollbacks").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn virtual_tables_are_reset_and_internal_tables_omitted() {
    check("special_tables").await;
}
