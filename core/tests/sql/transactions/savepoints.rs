//! Savepoint blocks, as used by the bindings for nested transactions.

use std::time::Duration;

use quorumlite::TransactionOptions;

use super::{begin, standalone, write};
use crate::support::{integer, optimistic};

#[tokio::test(flavor = "multi_thread")]
async fn a_block_is_released_or_rolled_back_atomically() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let transaction = begin(&node);
    let outer = transaction.begin_savepoint().await.unwrap();
    write(&transaction, "INSERT INTO t VALUES (1)").await;
    let inner = transaction.begin_savepoint().await.unwrap();
    write(&transaction, "INSERT INTO t VALUES (2)").await;
    transaction.end_savepoint(inner, false).await.unwrap();
    transaction.end_savepoint(outer, true).await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(integer(&node.query("SELECT sum(a) FROM t", ()).await.unwrap()), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_that_overlap_end_the_transaction() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    let transaction = begin(&node);
    let first = transaction.begin_savepoint().await.unwrap();
    let second = transaction.begin_savepoint().await.unwrap();
    write(&transaction, "INSERT INTO t VALUES (1)").await;
    for (number, keep) in [(first, false), (second, true)] {
        let error = transaction.end_savepoint(number, keep).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_INVALID");
    }
    assert_eq!(transaction.commit().await.unwrap_err().code().as_str(), "CONFIG_INVALID");
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 0);
    node.close().await.unwrap();
}

/// An expired snapshot does not prevent a commit, which would otherwise include the rolled-back
/// writes.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_rollback_prevents_the_commit() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)"]).await;
    for block in [false, true] {
        let idle_timeout = Duration::from_millis(50);
        let options = TransactionOptions { idle_timeout, ..optimistic() };
        let transaction = node.begin(options).unwrap();
        let number = if block {
            transaction.begin_savepoint().await.unwrap()
        } else {
            transaction.savepoint().await.map(|()| 0).unwrap()
        };
        write(&transaction, "INSERT INTO t VALUES (1)").await;
        while transaction.query("SELECT 1", ()).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let returned = if block {
            transaction.end_savepoint(number, false).await
        } else {
            transaction.rollback_to_savepoint().await
        };
        assert_eq!(returned.unwrap_err().code().as_str(), "BUSY_TRANSACTION_TIME");
        assert_eq!(
            transaction.commit().await.unwrap_err().code().as_str(),
            "BUSY_TRANSACTION_TIME"
        );
    }
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 0);
    node.close().await.unwrap();
}
