//! Conflict detection at commit.

use quorumlite::{TransactionOptions, params};

use super::{begin, conflict, read, standalone, write};
use crate::support::integer;

#[tokio::test(flavor = "multi_thread")]
async fn a_read_conflicts_only_if_its_value_changed() {
    let (_dir, node) =
        standalone(&["CREATE TABLE t(k INTEGER PRIMARY KEY, v)", "INSERT INTO t VALUES (1, 5)"])
            .await;
    for (written, conflicts) in [("5", false), ("6", true)] {
        let transaction = begin(&node);
        assert_eq!(read(&transaction, "SELECT 1").await, 1);
        assert_eq!(read(&transaction, "SELECT v FROM t WHERE k = 1").await, 5);
        node.execute(format!("UPDATE t SET v = {written} WHERE k = 1"), ()).await.unwrap();
        // Still as it was.
        assert_eq!(read(&transaction, "SELECT v FROM t WHERE k = 1").await, 5);
        write(&transaction, "INSERT INTO t(v) VALUES (0)").await;
        if conflicts {
            let message = conflict(transaction.commit().await);
            assert!(message.contains("statement 2 of the transaction (table t)"), "{message}");
        } else {
            transaction.commit().await.unwrap();
        }
    }
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 2);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn write_skew_and_phantoms_are_refused() {
    let (_dir, node) = standalone(&[
        "CREATE TABLE doctor(name TEXT PRIMARY KEY, on_call INTEGER)",
        "INSERT INTO doctor VALUES ('ann', 1), ('bob', 1)",
        "CREATE TABLE booking(room INTEGER, hour INTEGER)",
    ])
    .await;
    let one = begin(&node);
    let other = begin(&node);
    for (transaction, name) in [(&one, "ann"), (&other, "bob")] {
        assert_eq!(read(transaction, "SELECT sum(on_call) FROM doctor").await, 2);
        let sql = "UPDATE doctor SET on_call = 0 WHERE name = ?";
        transaction.execute(sql, params![name]).await.unwrap();
    }
    one.commit().await.unwrap();
    conflict(other.commit().await);

    // Neither sees a row that it could have locked.
    let one = begin(&node);
    let other = begin(&node);
    for transaction in [&one, &other] {
        let free = "SELECT count(*) FROM booking WHERE room = 1 AND hour = 9";
        assert_eq!(read(transaction, free).await, 0);
        write(transaction, "INSERT INTO booking VALUES (1, 9)").await;
    }
    one.commit().await.unwrap();
    conflict(other.commit().await);
    assert_eq!(integer(&node.query("SELECT count(*) FROM booking", ()).await.unwrap()), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn inserts_do_not_conflict_unless_their_rowids_are_read() {
    let (_dir, node) =
        standalone(&["CREATE TABLE t(id INTEGER PRIMARY KEY, a)", "CREATE TABLE u(t, a)"]).await;
    let mut callers = Vec::new();
    for i in 0..64 {
        let node = node.clone();
        callers.push(tokio::spawn(async move {
            let options = TransactionOptions { retries: 0, ..TransactionOptions::default() };
            node.transaction_with(options, |tx| async move {
                tx.execute("INSERT INTO t(a) VALUES (?)", params![i]).await?;
                tx.execute("INSERT INTO u VALUES (last_insert_rowid(), ?)", params![i]).await?;
                Ok(())
            })
            .await
        }));
    }
    for caller in callers {
        caller.await.unwrap().unwrap();
    }
    // Values that SQL derived from the rowids are still correct.
    let same = "SELECT count(*) FROM t JOIN u ON u.t = t.id AND u.a = t.a";
    assert_eq!(integer(&node.query(same, ()).await.unwrap()), 64);

    let one = begin(&node);
    let other = begin(&node);
    for transaction in [&one, &other] {
        let result = transaction.execute("INSERT INTO t(a) VALUES (0)", ()).await.unwrap();
        assert_eq!(result.last_insert_rowid(), 65);
    }
    one.commit().await.unwrap();
    assert!(conflict(other.commit().await).contains("rowid"));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_read_after_commit_has_the_committed_values() {
    let (_dir, node) = standalone(&["CREATE TABLE t(id INTEGER PRIMARY KEY, a)"]).await;
    let transactions = [begin(&node), begin(&node)];
    let mut results = Vec::new();
    for (a, transaction) in (0..).zip(&transactions) {
        let insert = "INSERT INTO t(a) VALUES (?)";
        results.push(transaction.execute(insert, params![a]).await.unwrap());
    }
    for transaction in &transactions {
        transaction.commit().await.unwrap();
    }
    for (a, result) in (0..).zip(&results) {
        let id = node.query("SELECT id FROM t WHERE a = ?", params![a]).await.unwrap();
        assert_eq!((result.rows_affected(), result.last_insert_rowid()), (1, integer(&id)));
    }

    // The rows do not change afterwards, so they must be the same whoever reads them when.
    let transactions = [begin(&node), begin(&node)];
    for transaction in &transactions {
        write(transaction, "INSERT INTO t(a) VALUES (9) RETURNING id").await;
    }
    transactions[0].commit().await.unwrap();
    assert!(conflict(transactions[1].commit().await).contains("return different rows"));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_row_order_conflicts_if_an_order_was_requested() {
    let (_dir, node) = standalone(&[
        "CREATE TABLE job(id INTEGER PRIMARY KEY, priority INTEGER)",
        "INSERT INTO job VALUES (1, 1), (2, 2)",
        "CREATE TABLE done(job INTEGER)",
    ])
    .await;
    let transaction = begin(&node);
    let next = read(&transaction, "SELECT id FROM job ORDER BY priority").await;
    transaction.execute("INSERT INTO done VALUES (?)", params![next]).await.unwrap();
    node.execute("UPDATE job SET priority = 3 - priority", ()).await.unwrap();
    assert!(conflict(transaction.commit().await).contains("return different rows"));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_would_fail_for_another_column_is_a_conflict() {
    let (_dir, node) = standalone(&[
        "CREATE TABLE user(name TEXT UNIQUE, email TEXT UNIQUE)",
        "INSERT INTO user VALUES ('ann', 'ann@example.org')",
    ])
    .await;
    let transaction = begin(&node);
    let insert = "INSERT INTO user VALUES ('ann', 'new@example.org')";
    let error = transaction.execute(insert, ()).await.unwrap_err();
    assert!(error.message().contains("user.name"), "{error}");
    write(&transaction, "INSERT INTO user VALUES ('ann2', NULL)").await;
    let update = "UPDATE user SET name = 'zoe', email = 'new@example.org'";
    node.execute(update, ()).await.unwrap();
    assert!(conflict(transaction.commit().await).contains("user.email"));
    node.close().await.unwrap();
}
