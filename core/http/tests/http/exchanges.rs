//! Replays requests whose responses were recorded from rqlite 10.2.7.
//!
//! Each line of `exchanges.jsonl` has a `request` and rqlite's `response`. Where Quorumlite answers
//! differently, `differ` gives the reason and `ours` the expected response. A response may specify:
//!
//! - `status`, `text`, and prefixes of `headers`;
//! - `json`, which must be equal except at the paths in `ignore` and for keys beside an `error`;
//! - `json_has`, which allows more keys everywhere;
//! - `backup`: the rows of a query on the body, in plain SQLite.

use std::error::Error;
use std::io::Read;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::support::{Reply, Server};

#[tokio::test(flavor = "multi_thread")]
async fn all_recorded_exchanges_match() {
    let users = include_str!("exchanges/users.json");
    let server = Server::with_users(users, |config| config.rqlite_defaults(true)).await;
    let lines: Vec<_> = include_str!("exchanges/exchanges.jsonl").lines().collect();
    assert_eq!(lines.len(), 142);
    let mut mismatches = Vec::new();
    for line in lines {
        let exchange = parse(line).unwrap();
        let expected = exchange.get("ours").unwrap_or(&exchange["response"]);
        let reply = send(&server, &exchange["request"]).await;
        if let Err(reason) = check(expected, &reply) {
            let body = String::from_utf8_lossy(&reply.body);
            mismatches.push(format!(
                "{} {}: {reason}\n  expected {expected}\n  received {} {body:.1000}",
                exchange["n"], exchange["name"], reply.status
            ));
        }
    }
    server.close().await;
    assert!(mismatches.is_empty(), "{} mismatches:\n{}", mismatches.len(), mismatches.join("\n"));
}

/// serde_json rejects infinity, so it is replaced by a number that no exchange uses.
fn parse(json: &str) -> serde_json::Result<Value> {
    serde_json::from_str(&json.replace("9e999", "9e299"))
}

fn headers(message: &Value) -> Vec<(&str, &str)> {
    let headers = message["headers"].as_object().into_iter().flatten();
    headers.map(|(name, value)| (name.as_str(), value.as_str().unwrap())).collect()
}

async fn send(server: &Server, recorded: &Value) -> Reply {
    let text = |name: &str| recorded[name].as_str();
    let body = match text("body_base64") {
        Some(base64) => BASE64_STANDARD.decode(base64).unwrap(),
        None => text("body").unwrap_or_default().into(),
    };
    let mut request = server.request(text("method").unwrap(), text("path").unwrap());
    request = request.header("content-type", "application/json").body(body);
    for (name, value) in headers(recorded) {
        request = request.header(name, value);
    }
    match text("user").unwrap_or("admin:admin-pw") {
        "" => request.send().await,
        user => request.user(user).send().await,
    }
}

fn check(expected: &Value, reply: &Reply) -> Result<(), Box<dyn Error>> {
    let require =
        |holds: bool, what: &str| if holds { Ok(()) } else { Err(format!("wrong {what}")) };
    require(expected["status"] == reply.status, "status")?;
    for (name, prefix) in headers(expected) {
        require(reply.header(name).is_some_and(|value| value.starts_with(prefix)), name)?;
    }
    require(expected["text"].as_str().is_none_or(|text| reply.body == text), "text")?;
    for (field, allows_more) in [("json", false), ("json_has", true)] {
        let Some(json) = expected.get(field) else { continue };
        let mut both = [json.clone(), parse(std::str::from_utf8(&reply.body)?)?];
        for path in expected["ignore"].as_array().into_iter().flatten() {
            let (parent, key) = path.as_str().unwrap().rsplit_once('/').unwrap();
            for object in
                both.iter_mut().filter_map(|json| json.pointer_mut(parent)?.as_object_mut())
            {
                object.remove(key);
            }
        }
        require(is_match(&both[0], &both[1], allows_more), "JSON")?;
    }
    if let Some(backup) = expected.get("backup") {
        let rows = query_backup(backup, &reply.body)?;
        require(rows == backup["rows"], &format!("rows {rows}"))?;
    }
    Ok(())
}

fn is_match(expected: &Value, actual: &Value, allows_more: bool) -> bool {
    match (expected, actual) {
        _ if expected == "<number>" => actual.is_number(),
        _ if expected == "<string>" => actual.is_string(),
        (Value::Number(a), Value::Number(b)) if a.is_f64() || b.is_f64() => {
            a.as_f64() == b.as_f64()
        }
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_match(a, b, allows_more))
        }
        (Value::Object(a), Value::Object(b)) => {
            (allows_more || a.contains_key("error") || a.len() == b.len())
                && a.iter().all(|(key, a)| b.get(key).is_some_and(|b| is_match(a, b, allows_more)))
        }
        _ => expected == actual,
    }
}

fn query_backup(backup: &Value, body: &[u8]) -> Result<Value, Box<dyn Error>> {
    let mut file = Vec::new();
    let mut script = "";
    match backup["form"].as_str().unwrap() {
        "sqlite" => file = body.to_vec(),
        "gzip sqlite" => _ = flate2::read::GzDecoder::new(body).read_to_end(&mut file)?,
        "sql" => script = std::str::from_utf8(body)?,
        form => panic!("unknown form {form}"),
    }
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("backup.db");
    std::fs::write(&path, file)?;
    let plain = rusqlite::Connection::open(&path)?;
    plain.execute_batch(script)?;
    let mut query = plain.prepare(backup["query"].as_str().unwrap())?;
    let rows = query.query_map([], |row| row.get::<_, String>(0).map(|text| json!([text])))?;
    Ok(Value::Array(rows.collect::<Result<_, _>>()?))
}
