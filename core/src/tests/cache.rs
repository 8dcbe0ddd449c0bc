//! The idle connections of a process, whose number only their memory limits.

use super::TEST_TIMEOUT;
use crate::{Config, Database, Node, TransactionMode, TransactionOptions};

async fn open(config: Config, tenants: usize, tables: usize) -> (Node, Vec<Database>) {
    let node = Node::open(config.timeout(TEST_TIMEOUT)).await.unwrap();
    let table = |number| format!("CREATE TABLE t{number}(id INTEGER PRIMARY KEY, v);");
    let schema: String = (0..tables).map(table).collect();
    let mut all = Vec::new();
    for number in 0..tenants {
        let tenant = node.create_database(&format!("tenants/{number}"), None).await.unwrap();
        tenant.execute_script(schema.clone(), Default::default()).await.unwrap();
        all.push(tenant);
    }
    (node, all)
}

/// Runs `sql` on each of `tenants`, and returns how many connections that has opened.
async fn opened_by(sql: &str, node: &Node, tenants: &[Database]) -> u64 {
    let pool = &node.core_for_test().reads.pool;
    let before = pool.opened();
    for tenant in tenants {
        tenant.query(sql, ()).await.unwrap();
    }
    pool.opened() - before
}

#[tokio::test(flavor = "multi_thread")]
async fn the_schemas_of_a_hundred_tenants_are_parsed_once() {
    let (node, tenants) = open(Config::new(":memory:"), 100, 40).await;
    let sql = "SELECT v FROM t7 WHERE id = 1";
    opened_by(sql, &node, &tenants).await;
    assert_eq!(opened_by(sql, &node, &tenants).await, 0);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_cache_keeps_the_most_recent_connections() {
    let (node, tenants) = open(Config::new(":memory:").max_cache_bytes(1 << 20), 20, 1).await;
    let sql = "SELECT v FROM t0";
    opened_by(sql, &node, &tenants).await;
    assert_eq!(opened_by(sql, &node, &tenants).await, 20);
    assert_eq!(opened_by(sql, &node, &tenants[17..]).await, 0);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_are_given_up_before_schemas() {
    let (node, tenants) = open(Config::new(":memory:").max_cache_bytes(4 << 20), 8, 1).await;
    let fill = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000) \
                INSERT INTO t0(v) SELECT zeroblob(1000) FROM n";
    for tenant in &tenants {
        tenant.execute(fill, ()).await.unwrap();
    }
    let scan = "SELECT sum(length(v)) FROM t0";
    opened_by(scan, &node, &tenants).await;
    assert_eq!(opened_by(scan, &node, &tenants).await, 0);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_connection_does_not_fail_a_later_database_of_its_name() {
    let (node, tenants) = open(Config::new(":memory:"), 1, 1).await;
    let tenant = &tenants[0];
    for mode in [TransactionMode::Immediate, TransactionMode::Optimistic].map(Some) {
        tenant.query("SELECT * FROM sqlite_schema", ()).await.unwrap();
        node.drop_database(tenant.name()).await.unwrap();
        node.create_database(tenant.name(), None).await.unwrap();
        let transaction = tenant.begin(TransactionOptions { mode, ..Default::default() }).unwrap();
        transaction.execute("CREATE TABLE other(v)", ()).await.unwrap();
        transaction.commit().await.unwrap();
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_that_is_dropped_returns_its_connection_without_its_snapshot() {
    let (node, tenants) = open(Config::new(":memory:"), 1, 1).await;
    let tenant = &tenants[0];
    let pool = &node.core_for_test().reads.pool;
    let count = "SELECT count(*) FROM t0";
    opened_by(count, &node, &tenants).await;
    let before = pool.opened();
    for rows in 0..20 {
        let options = TransactionOptions { read_only: true, ..Default::default() };
        let transaction = tenant.begin(options).unwrap();
        assert_eq!(transaction.query_value(count, ()).await.unwrap(), Some(rows));
        drop(transaction);
        tenant.execute("INSERT INTO t0 DEFAULT VALUES", ()).await.unwrap();
    }
    // The task that watches a transaction may still hold its connection for a moment.
    assert!(pool.opened() - before < 10);
    node.close().await.unwrap();
}
