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

#[tokio::test(flavor = "multi_thread")]
async fn times_ids_and_vectors_come_back_as_they_were_bound() {
    use std::time::{Duration, SystemTime, UNIX_EPOCH};

    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Photo {
        id: uuid::Uuid,
        taken: SystemTime,
        embedding: Vec<f32>,
    }

    let node = quorumlite::Node::open(quorumlite::Config::new(":memory:")).await.unwrap();
    let id = uuid::Uuid::from_u128(0xfeed);
    let taken = UNIX_EPOCH + Duration::new(1_800_000_000, 123_456_789);
    let photo = Photo { id, taken, embedding: vec![0.5, -1.0] };
    let sql = "SELECT ? AS id, ? AS taken, ? AS embedding";
    let found = node.query_one(sql, quorumlite::params![id, taken, photo.embedding.clone()]).await;
    assert_eq!(found.unwrap(), Some(photo));

    let with_offset = node.query_value("SELECT '1970-01-01T01:00:01+01:00'", ()).await.unwrap();
    assert_eq!(with_offset, Some(UNIX_EPOCH + Duration::from_secs(1)));
    let incomplete = node.query_value::<Vec<f32>>("SELECT x'000000'", ()).await.unwrap_err();
    assert_eq!(incomplete.code().as_str(), "SQLITE_MISMATCH");
    node.close().await.unwrap();
}
