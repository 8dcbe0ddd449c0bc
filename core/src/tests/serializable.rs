//! Strict serializability depends on comparing results at commit. The checker must find a violation
//! if that is disabled.

#[path = "../../tests/support/serializable.rs"]
#[allow(dead_code, clippy::disallowed_methods)]
mod checker;
#[path = "../../tests/support/subprocess.rs"]
#[allow(dead_code)]
mod subprocess;

use checker::{Attempt, CommitOutcome, Step, check};
use quorumlite_base::env::InjectedBug;
use subprocess::ran_in_subprocess;

use crate::{Config, ErrorKind, Node, TransactionMode, TransactionOptions};

const SCHEMA: &[&str] = &[
    "CREATE TABLE history(id INTEGER PRIMARY KEY, name TEXT)",
    "CREATE TABLE counter(n INTEGER)",
    "INSERT INTO counter VALUES (0)",
];

#[tokio::test(flavor = "multi_thread")]
async fn skipping_result_comparison_loses_an_update() {
    if ran_in_subprocess("tests::serializable::skipping_result_comparison_loses_an_update") {
        return;
    }
    is_found_by_the_checker(InjectedBug::SkipDigest, "SELECT n FROM counter").await;
}

async fn is_found_by_the_checker(bug: InjectedBug, read: &str) {
    for blind in [false, true] {
        InjectedBug::choose(blind.then_some(bug));
        let dir = tempfile::tempdir().unwrap();
        let node = Node::open(Config::new(dir.path())).await.unwrap();
        node.execute_batch(SCHEMA.iter().copied()).await.unwrap();
        let mut begun = Vec::new();
        let mut tried = Vec::new();
        let mut ended = Vec::new();
        for name in ["a", "b"] {
            let mode = Some(TransactionMode::Optimistic);
            let transaction =
                node.begin(TransactionOptions { mode, ..Default::default() }).unwrap();
            let rows = transaction.query(read, ()).await.unwrap();
            let seen = rows.values()[0][0].as_i64().unwrap();
            let mut steps = vec![Step { sql: read.to_owned(), seen: Some(seen.to_string()) }];
            for sql in [
                format!("UPDATE counter SET n = {}", seen + 1),
                format!("INSERT INTO history(name) VALUES ('{name}')"),
            ] {
                transaction.execute(&*sql, ()).await.unwrap();
                steps.push(Step { sql, seen: None });
            }
            tried.push(Attempt { name: name.to_owned(), begun: 0, steps });
            begun.push(transaction);
        }
        for (transaction, tried) in begun.iter().zip(&tried) {
            let committed = match transaction.commit().await {
                Ok(_) => true,
                Err(e) => {
                    assert_eq!(e.kind(), ErrorKind::Conflict);
                    false
                }
            };
            ended.push(CommitOutcome { name: tried.name.clone(), at: 1, committed });
        }
        let rows = node.query("SELECT name FROM history ORDER BY id", ()).await.unwrap();
        let name = |row: &Vec<crate::Value>| row[0].as_str().unwrap().to_owned();
        let order: Vec<String> = rows.values().iter().map(name).collect();
        let verdict = check(SCHEMA, &tried, &ended, &order, &[]);
        assert_eq!(verdict.is_err(), blind, "{verdict:?}");
        node.close().await.unwrap();
    }
}
