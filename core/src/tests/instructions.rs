//! The work whose instructions `tests/benchmarks/instructions.py` counts under callgrind. It is
//! here because the program of these tests is built anyway.

use std::hint::black_box;

use futures_util::future::join_all;

use crate::tests::TEST_TIMEOUT;
use crate::{Config, Node, ReadOptions, Statement, params};

const INSERT: &str = "INSERT INTO t(v) VALUES (?)";

/// Callgrind dumps and resets the counts of all threads on each call.
#[inline(never)]
#[unsafe(no_mangle)]
extern "C" fn quorumlite_counted() {
    black_box(());
}

/// Prints the operation count and name after each sample; `-` marks the warm-up.
async fn count(name: &str, samples: usize, operations: usize, mut work: impl AsyncFnMut()) {
    for sample in 0..=samples {
        work().await;
        quorumlite_counted();
        println!("counted {operations} {}", if sample == 0 { "-" } else { name });
    }
}

fn insert() -> Statement {
    Statement::new(INSERT, params![vec![7_u8; 200]])
}

// Single-threaded, so that all 64 writes are queued before the proposer runs.
#[tokio::test(flavor = "current_thread")]
#[ignore = "only for counting: make instructions"]
async fn work() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).timeout(4 * TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB)", ()).await.unwrap();
    let write = async || node.execute_with(insert(), Default::default()).await.unwrap();

    count("a write of one caller", 11, 1, async || {
        write().await;
    })
    .await;
    count("a write in a group of 64", 7, 64, async || {
        // Otherwise tokio would yield to the proposer at an arbitrary point.
        tokio::task::unconstrained(join_all((0..64).map(|_| write()))).await;
    })
    .await;
    node.query("SELECT 1 FROM t", ()).await.unwrap();
    count("a point read", 5, 20, async || {
        for id in 1..=20 {
            let select = Statement::new("SELECT v FROM t WHERE id = ?", params![id * 7]);
            let rows = node.try_query_blocking(&select, &ReadOptions::default()).unwrap();
            assert_eq!(rows.expect("nothing to wait for").len(), 1);
        }
    })
    .await;
    count("a batch of 1,000 rows", 3, 1, async || {
        node.execute_batch((0..1000).map(|_| insert())).await.unwrap();
    })
    .await;
    node.close().await.unwrap();
}
