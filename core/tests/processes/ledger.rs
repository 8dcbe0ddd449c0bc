//! Three nodes of four processes each, which write while random ones are killed.
//!
//! Every process numbers its steps. A step is one single write and one transaction of two rows,
//! and nothing in the schema prevents duplicates.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorumlite::{Consistency, Node, Result, params};

use crate::common::process::serve;
use crate::common::{equal_content, eventually_sync, free_address, integer, query};
use crate::support::{Child, child_config, config};

const NODES: usize = 3;
const PROCESSES: usize = 4 * NODES;
const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS ledger(writer, step, part)";
const INSERT: &str = "INSERT INTO ledger VALUES (?, ?, ?)";

/// The number of acknowledged steps, or the first error.
type Progress = Arc<Mutex<Result<i64>>>;

async fn write_step(node: &Node, writer: i64, step: i64) -> Result<()> {
    node.execute(INSERT, params![writer, step, 0]).await?;
    node.transaction(|tx| async move {
        tx.execute(INSERT, params![writer, step, 1]).await?;
        tx.execute(INSERT, params![writer, step, 2]).await.map(drop)
    })
    .await
}

async fn write_steps(node: Node, writer: i64, progress: Progress) {
    let mut step = 0;
    while progress.lock().unwrap().is_ok() {
        step += 1;
        let result = write_step(&node, writer, step).await;
        *progress.lock().unwrap() = result.map(|()| step);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The main function of each process.
#[test]
fn child_writer() {
    let Some(config) = child_config() else { return };
    let runtime = quorumlite::host::runtime().unwrap();
    let node = runtime.block_on(Node::open(config)).unwrap();
    runtime.block_on(node.execute(SCHEMA, ())).unwrap();
    let progress: Progress = Arc::new(Mutex::new(Ok(0)));
    let mut tasks = Vec::new();
    serve(|command| {
        match command {
            ["is_owner"] => return node.is_owner().to_string(),
            ["start", writer] => {
                let work = write_steps(node.clone(), writer.parse().unwrap(), progress.clone());
                tasks.push(runtime.spawn(work));
            }
            ["stop"] => tasks.iter().for_each(|task| task.abort()),
            _ => assert_eq!(command, ["progress"]),
        }
        progress.lock().unwrap().as_ref().map_or_else(|e| format!("{e:?}"), i64::to_string)
    });
}

fn steps(child: &mut Child) -> i64 {
    let answer = child.ask("progress");
    answer.parse().unwrap_or_else(|_| panic!("a surviving process failed: {answer}"))
}

fn wait_for_a_step(child: &mut Child) {
    let before = steps(child);
    eventually_sync("another step", || (steps(child) > before).then_some(()));
}

async fn survives(kills: usize) {
    let dirs = [(); NODES].map(|()| tempfile::tempdir().unwrap());
    let addresses = [(); NODES].map(|()| free_address());
    let start = |node: usize, writer: usize| {
        let options = [("listen", addresses[node].as_str()), ("join", addresses[0].as_str())];
        let options = if node == 0 { &options[..1] } else { &options[..] };
        let mut child = Child::run("ledger::child_writer", dirs[node].path(), options);
        child.ask(&format!("start {writer}"));
        (node, writer, child)
    };
    let mut running: Vec<_> = (0..PROCESSES).map(|writer| start(writer % NODES, writer)).collect();
    let mut acknowledged = Vec::new();
    for kill in 0..kills {
        fastrand::shuffle(&mut running);
        // At least every second victim is an owner.
        let victim = running.iter_mut().position(|(.., child)| kill & 1 == 0 || child.is_owner());
        let (node, writer, mut child) = running.swap_remove(victim.expect("an owner"));
        wait_for_a_step(&mut child);
        tokio::time::sleep(Duration::from_millis(fastrand::u64(..30))).await;
        acknowledged.push((writer, steps(&mut child)));
        child.kill();
        running.push(start(node, PROCESSES + kill));
    }
    for (_, writer, child) in &mut running {
        wait_for_a_step(child);
        child.ask("stop");
        acknowledged.push((*writer, steps(child)));
    }

    let mut nodes = Vec::new();
    for dir in &dirs {
        nodes.push(Node::open(config(dir.path()).client_only(true)).await.unwrap());
    }
    let count = async |rows: &str| {
        let sql = format!("SELECT count(*) FROM ({rows})");
        integer(&query(&nodes[0], &sql, Consistency::Linearizable).await.unwrap())
    };
    let doubled = "SELECT 1 FROM ledger GROUP BY writer, step, part HAVING count(*) > 1";
    assert_eq!(count(doubled).await, 0, "doubled writes");
    let partial = "SELECT 1 FROM ledger WHERE part > 0 GROUP BY writer, step HAVING count(*) != 2";
    assert_eq!(count(partial).await, 0, "partial transactions");
    for (writer, steps) in acknowledged {
        let rows = format!("SELECT 1 FROM ledger WHERE writer = {writer} AND step <= {steps}");
        assert_eq!(count(&rows).await, 3 * steps, "the rows of writer {writer}");
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_is_lost_or_doubled_in_20_kills() {
    survives(20).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_is_lost_or_doubled_in_500_kills() {
    survives(500).await;
}
