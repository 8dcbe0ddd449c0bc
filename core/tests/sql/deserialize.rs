//! Rows as the application's types.

use std::collections::BTreeMap;

use quorumlite::{Config, Node, Rows};
use serde::Deserialize;

async fn query(sql: &str) -> Rows {
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    let rows = node.query(sql, ()).await.unwrap();
    node.close().await.unwrap();
    rows
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Role {
    Admin,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Id(u32);

#[derive(Debug, PartialEq, Deserialize)]
struct User<'a> {
    id: Id,
    name: &'a str,
    email: Option<String>,
    is_active: bool,
    score: f64,
    photo: Vec<u8>,
    role: Role,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_struct_takes_columns_by_name() {
    let sql = "SELECT 'admin' role, NULL unused, 7 id, 'ann' name, NULL email, 1 is_active, 2 \
               score, x'0102' photo";
    let expected = User {
        id: Id(7),
        name: "ann",
        email: None,
        is_active: true,
        score: 2.0,
        photo: vec![1, 2],
        role: Role::Admin,
    };
    assert_eq!(query(sql).await.deserialize::<User>().unwrap(), [expected]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tuples_maps_and_single_values() {
    let rows = query("SELECT 1 a, NULL b").await;
    assert_eq!(rows.deserialize::<(i64, Option<i64>)>().unwrap(), [(1, None)]);
    let map = BTreeMap::from([("a", Some(1)), ("b", None)]);
    assert_eq!(rows.deserialize::<BTreeMap<&str, Option<u8>>>().unwrap(), [map]);
    assert_eq!(
        rows.deserialize::<serde_json::Value>().unwrap(),
        [serde_json::json!({"a": 1, "b": null})]
    );
    assert_eq!(
        query("VALUES (1), (NULL)").await.deserialize::<Option<u8>>().unwrap(),
        [Some(1), None]
    );
    assert_eq!(query("SELECT x'07'").await.deserialize::<Vec<u8>>().unwrap(), [[7]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_names_the_column() {
    let rows = query("SELECT 300 a, NULL b").await;
    for (error, text) in [
        (rows.deserialize::<(u8, u8)>().unwrap_err(), "column a: invalid value"),
        (rows.deserialize::<(i64, i64)>().unwrap_err(), "column b: it is NULL"),
        (rows.deserialize::<i64>().unwrap_err(), "it has 2 columns instead of 1"),
        (rows.deserialize::<User>().unwrap_err(), "missing field `id`"),
    ] {
        assert_eq!(error.code().as_str(), "SQLITE_MISMATCH");
        assert!(error.message().contains(text), "{error}");
    }
}
