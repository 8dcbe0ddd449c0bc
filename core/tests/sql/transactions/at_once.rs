//! What ends at once runs where it is asked for, and nothing else does.

use futures_util::FutureExt;

use super::*;

const COUNT: &str =
    "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT ?) SELECT max(i) FROM c";

#[tokio::test(flavor = "multi_thread")]
async fn statements_that_go_by_keys_need_no_other_thread_once_they_are_known() {
    let (_dir, node) =
        alone(&["CREATE TABLE t(k INTEGER PRIMARY KEY, v)", "INSERT INTO t VALUES (1, 0)"]).await;
    let transaction = begin(&node);
    let add = "UPDATE t SET v = v + 1 WHERE k = 1";
    for _ in 0..2 {
        write(&transaction, add).await;
    }
    for _ in 0..50 {
        let added = tokio::task::unconstrained(transaction.execute(add, ())).now_or_never();
        assert_eq!(added.unwrap().unwrap().rows_affected(), 1);
    }
    transaction.commit().await.unwrap();
    assert_eq!(integer(&node.query("SELECT v FROM t", ()).await.unwrap()), 52);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_has_always_been_quick_and_now_is_not_holds_up_no_task() {
    let (_dir, node) = alone(&["CREATE TABLE t(a)"]).await;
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
async fn neither_does_one_instruction_that_takes_long() {
    let fill =
        "INSERT INTO t VALUES ('a'), (printf('%.*c', 50000, 'a')), (printf('%.*c', 4000000, 'a'))";
    let (_dir, node) = alone(&["CREATE TABLE t(v)", fill]).await;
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

/// Whether a statement ends at once is looked at when it comes for the second time.
#[tokio::test(flavor = "multi_thread")]
async fn to_look_at_a_write_leaves_its_changes_as_they_are() {
    let (_dir, node) = alone(&["CREATE TABLE t(v)", "INSERT INTO t VALUES (0), (0), (0)"]).await;
    let transaction = begin(&node);
    for _ in 0..4 {
        write(&transaction, "UPDATE t SET v = v + 1").await;
        assert_eq!(
            integer(&transaction.query("SELECT changes() FROM t LIMIT 1", ()).await.unwrap()),
            3
        );
    }
    transaction.commit().await.unwrap();
    node.close().await.unwrap();
}
