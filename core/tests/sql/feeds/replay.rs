//! Replays the feed of generated workloads into plain SQLite. A seed fixes the statements, but not
//! the order of concurrent writers or the values of `random()`.

use std::collections::BTreeMap;

use fastrand::Rng;
use futures_util::future::join_all;
use quorumlite::{Change, ChangeOp, Commit, Consistency, ErrorKind, Node, Result};

use super::mirror::{Mirror, content_queries};
use super::{Consumer, generator, open_in_memory};
use crate::support::sessions::connect;
use crate::support::{Cluster, equal_content, query};

const WRITERS: usize = 6;

fn allow_refusal(result: Result<()>) {
    use ErrorKind::{Conflict, Constraint, Sql};
    if let Err(error) = result {
        assert!(matches!(error.kind(), Conflict | Constraint | Sql), "{error:?}");
    }
}

async fn write(node: &Node, mut random: Rng) {
    for _ in 0..4 {
        allow_refusal(if random.usize(..4) == 0 {
            transact(node, &mut random).await
        } else {
            node.execute_batch(generator::batch(&mut |n| random.usize(..n))).await.map(drop)
        });
    }
}

/// Runs a transaction that continues after failed statements and rolls back to savepoints.
async fn transact(node: &Node, random: &mut Rng) -> Result<()> {
    let session = connect(node).await;
    session.execute(if random.bool() { "BEGIN IMMEDIATE" } else { "BEGIN CONCURRENT" }, ()).await?;
    session.execute("SAVEPOINT s", ()).await?;
    for _ in 0..random.usize(2..8) {
        let sql = match random.usize(..6) {
            0 => "SAVEPOINT s".to_owned(),
            1 => "ROLLBACK TO s".to_owned(),
            _ => generator::statement(&mut |n| random.usize(..n)),
        };
        allow_refusal(session.execute(sql, ()).await.map(drop));
    }
    session.execute("COMMIT", ()).await.map(drop)
}

/// As a consumer does, this reads a table again after its reset. Nobody may write meanwhile.
async fn apply(mirror: &Mirror, commits: &[Commit], node: &Node) {
    let mut resets = BTreeMap::new();
    let run = |change: Change| {
        mirror.apply(&Commit { changes: vec![change], ..commits[0].clone() }).unwrap()
    };
    for change in commits.iter().flat_map(|commit| &commit.changes) {
        if change.op == ChangeOp::Reset {
            let sql = Some(format!("DELETE FROM {}", change.table));
            run(Change { op: ChangeOp::Schema, sql, ..change.clone() });
            resets.insert(change.table.clone(), change.clone());
        } else if change.op == ChangeOp::Schema || !resets.contains_key(&change.table) {
            run(change.clone());
        }
    }
    for (table, reset) in resets {
        let read = async |id: &str| {
            query(node, &format!("SELECT {id}, * FROM {table}"), Consistency::Linearizable).await
        };
        let rows = match read("rowid").await {
            Ok(rows) => rows,
            Err(_) => read("NULL").await.unwrap(),
        };
        for row in rows.values() {
            let columns = rows.columns()[1..].into();
            let after = Some(row[1..].to_vec());
            run(Change {
                op: ChangeOp::Insert,
                columns,
                after,
                new_rowid: row[0].as_i64(),
                ..reset.clone()
            });
        }
    }
}

async fn write_round(nodes: &[&Node], random: &mut Rng) {
    join_all(nodes.iter().cycle().take(WRITERS).map(|node| write(node, random.fork()))).await;
}

async fn replay(nodes: &[&Node], seed: u64, rounds: usize) {
    println!("seed {seed}");
    let mut random = Rng::with_seed(seed);
    let mirror = Mirror::open().unwrap();
    nodes[0].execute_batch(generator::SCHEMA.iter().copied()).await.unwrap();
    write_round(nodes, &mut random).await;
    let mut consumer = Consumer::create(nodes[nodes.len() - 1], true).await;
    let mut unseen = vec![ChangeOp::Insert, ChangeOp::Update, ChangeOp::Delete, ChangeOp::Schema];
    let session = connect(nodes[0]).await;
    session.execute("PRAGMA auto_vacuum = FULL", ()).await.unwrap();
    for round in 0..rounds {
        write_round(nodes, &mut random).await;
        if round % 4 == 3 {
            session.execute("VACUUM", ()).await.unwrap();
        }
        let commits = consumer.drain().await;
        apply(&mirror, &commits, nodes[0]).await;
        for commit in commits {
            unseen.retain(|op| commit.snapshot || commit.changes.iter().all(|c| c.op != *op));
        }
        for sql in content_queries(&generator::TABLES) {
            let rows = query(nodes[0], &sql, Consistency::Linearizable).await.unwrap();
            mirror.compare(&sql, &rows).unwrap();
        }
        equal_content(nodes).await;
        consumer.feed.ack(consumer.position).await.unwrap();
    }
    assert!(unseen.is_empty(), "the workload had no {unseen:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replayed_feed_equals_its_source() {
    replay(&[&open_in_memory().await], 0, 10).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_feed_replayed_from_a_follower_equals_the_cluster() {
    for seed in 1..=4 {
        let cluster = Cluster::start().await;
        replay(&cluster.nodes.iter().collect::<Vec<_>>(), seed, 40).await;
        cluster.close().await;
    }
}
