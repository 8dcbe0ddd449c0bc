//! Only statements that finish quickly run inline on the caller's thread.

use futures_util::FutureExt;

use super::*;

const COUNT: &str =
    "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT ?) SELECT max(i) FROM c";

#[tokio::test(flavor = "multi_thread")]
async fn a_usually_fast_statement_that_turns_slow_blocks_no_task() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let transaction = begin(&node);
    for limit in [100_000, -1] {
        for _ in 0..50 {
            node.query(COUNT, params![1]).await.unwrap();
            transaction.query(COUNT, params![1]).await.unwrap();
        }
        if limit > 0 {
            assert_eq!(integer(&node.query(COUNT, params![limit]).await.unwrap()), limit);
        }
    }
    assert!(node.query(COUNT, params![-1]).now_or_never().is_none());
    assert!(transaction.query(COUNT, params![-1]).now_or_never().is_none());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_instruction_blocks_no_task() {
    let fill =
        "INSERT INTO t VALUES ('a'), (printf('%.*c', 50000, 'a')), (printf('%.*c', 4000000, 'a'))";
    let (_dir, node) = standalone(&["CREATE TABLE t(v)", fill]).await;
    let sql = "SELECT v LIKE ? FROM t WHERE rowid = ?";
    for (length, row) in [(3000, 2), (50, 3)] {
        for _ in 0..50 {
            node.query(sql, params!["a", 1]).await.unwrap();
        }
        let long = node.query(sql, params![format!("%{}b", "a".repeat(length)), row]);
        assert!(tokio::task::unconstrained(long).now_or_never().is_none());
    }
    node.close().await.unwrap();
}
