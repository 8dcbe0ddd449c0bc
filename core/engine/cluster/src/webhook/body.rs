//! Request bodies in the JSON formats of rqlite and Debezium.
//!
//! A body depends only on replicated data, never on the node, its version or the time of sending.

use std::collections::HashMap;
use std::io::{Result, Write};
use std::time::UNIX_EPOCH;

use base64::prelude::{BASE64_STANDARD, Engine};
use quorumlite_base::changes::{ChangeOp, Commit, WebhookFormat};
use quorumlite_base::value::Value;

use super::options::Origin;

pub(super) fn encode(
    format: WebhookFormat,
    origin: Origin<'_>,
    commits: &[Commit],
) -> Result<Vec<u8>> {
    let mut json = Json(Vec::new());
    match format {
        WebhookFormat::Rqlite => rqlite(&mut json, origin, commits)?,
        WebhookFormat::Debezium => debezium(&mut json, origin, commits)?,
    }
    Ok(json.0)
}

fn rqlite(json: &mut Json, origin: Origin<'_>, commits: &[Commit]) -> Result<()> {
    let Origin { cluster, feed, is_shared } = origin;
    json.open(b'{');
    json.key("service_id")?.text(feed)?;
    json.key("node_id")?.text(cluster)?;
    json.key("payload")?.open(b'[');
    for commit in commits {
        let time = commit.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        json.open(b'{');
        // A receiver may deduplicate by `index`, but our transactions can share a log index.
        json.key("index")?.literal(commit.position)?;
        json.key("log_index")?.literal(commit.index)?;
        json.key("commit_timestamp")?.literal(time.as_millis())?;
        json.key("last")?.literal(commit.last)?;
        json.key("snapshot")?.literal(commit.snapshot)?;
        if is_shared {
            json.key("database")?.text(&commit.database)?;
        }
        if let Some(writer) = &commit.writer {
            json.key("writer")?.text(writer)?;
        }
        json.key("events")?.open(b'[');
        for change in &commit.changes {
            json.open(b'{');
            json.key("op")?.text(&change.op.as_str().to_ascii_uppercase())?;
            json.key("table")?.text(&change.table)?;
            for (key, rowid) in [("new_row_id", change.new_rowid), ("old_row_id", change.old_rowid)]
            {
                if let Some(rowid) = rowid {
                    json.key(key)?.literal(rowid)?;
                }
            }
            for (key, row) in [("before", &change.before), ("after", &change.after)] {
                if row.is_some() {
                    json.key(key)?.row(&change.columns, row.as_deref())?;
                }
            }
            if let Some(sql) = &change.sql {
                json.key("sql")?.text(sql)?;
            }
            json.close("}");
        }
        json.close("]}");
    }
    json.close("]}");
    Ok(())
}

fn debezium(json: &mut Json, origin: Origin<'_>, commits: &[Commit]) -> Result<()> {
    let Origin { cluster, feed, is_shared } = origin;
    json.open(b'[');
    for commit in commits {
        let time = commit.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let events = commit.changes.iter().flat_map(|change| {
            let ops: &[&str] = match change.op {
                ChangeOp::Insert if commit.snapshot => &["r"],
                ChangeOp::Insert => &["c"],
                ChangeOp::Update if change.key_changed => &["d", "c"],
                ChangeOp::Update => &["u"],
                ChangeOp::Delete => &["d"],
                _ => &["m"],
            };
            ops.iter().map(move |op| (*op, change))
        });
        let mut table_orders = HashMap::<&str, u64>::new();
        for (order, (op, change)) in (1_u64..).zip(events) {
            let table_order = table_orders.entry(&change.table).or_default();
            *table_order += 1;
            json.open(b'{');
            json.key("op")?.text(op)?;
            json.key("before")?
                .row(&change.columns, change.before.as_deref().filter(|_| op != "c"))?;
            json.key("after")?
                .row(&change.columns, change.after.as_deref().filter(|_| op != "d"))?;
            if op == "m" {
                let sql = change.sql.as_deref().unwrap_or_default();
                json.key("message")?.open(b'{');
                json.key("prefix")?.text(change.op.as_str())?;
                json.key("content")?.text(&BASE64_STANDARD.encode(sql))?;
                json.close("}");
            }
            json.key("ts_ms")?.literal(time.as_millis())?;
            json.key("ts_us")?.literal(time.as_micros())?;
            json.key("ts_ns")?.literal(time.as_nanos())?;

            json.key("source")?.open(b'{');
            json.key("version")?.text("1")?;
            json.key("connector")?.text("quorumlite")?;
            json.key("name")?.text(feed)?;
            json.key("ts_ms")?.literal(time.as_millis())?;
            json.key("snapshot")?.text(if commit.snapshot { "true" } else { "false" })?;
            json.key("db")?.text(cluster)?;
            if is_shared {
                json.key("database")?.text(&commit.database)?;
            }
            if let Some(writer) = &commit.writer {
                json.key("writer")?.text(writer)?;
            }
            json.key("table")?.text(&change.table)?;
            json.key("sequence")?.text(&format!(r#"["{}","{order}"]"#, commit.position))?;
            json.key("log_index")?.literal(commit.index)?;
            json.key("last")?.literal(commit.last)?;
            json.close("}");

            json.key("transaction")?.open(b'{');
            json.key("id")?.text(&commit.position.to_string())?;
            json.key("total_order")?.literal(order)?;
            json.key("data_collection_order")?.literal(*table_order)?;
            json.close("}}");
        }
    }
    json.close("]");
    Ok(())
}

/// A JSON writer. serde_json alone would write infinity as `null`.
struct Json(Vec<u8>);

impl Json {
    /// Writes a comma if a value precedes.
    fn separate(&mut self) {
        if !matches!(self.0.last(), None | Some(b'{' | b'[' | b':')) {
            self.0.push(b',');
        }
    }

    fn open(&mut self, bracket: u8) {
        self.separate();
        self.0.push(bracket);
    }

    fn close(&mut self, brackets: &str) {
        self.0.extend_from_slice(brackets.as_bytes());
    }

    fn key(&mut self, key: &str) -> Result<&mut Json> {
        self.separate();
        self.text(key)?;
        self.0.push(b':');
        Ok(self)
    }

    fn text(&mut self, text: &str) -> Result<()> {
        Ok(serde_json::to_writer(&mut self.0, text)?)
    }

    fn literal(&mut self, value: impl std::fmt::Display) -> Result<()> {
        write!(self.0, "{value}")
    }

    fn row(&mut self, columns: &[String], row: Option<&[Value]>) -> Result<()> {
        let Some(row) = row else { return self.literal("null") };
        self.open(b'{');
        for (column, value) in columns.iter().zip(row) {
            self.key(column)?;
            match value {
                Value::Null => self.literal("null")?,
                Value::Integer(integer) => self.literal(integer)?,
                Value::Real(f64::INFINITY) => self.literal("9e999")?,
                Value::Real(f64::NEG_INFINITY) => self.literal("-9e999")?,
                Value::Real(real) => serde_json::to_writer(&mut self.0, real)?,
                Value::Text(text) => self.text(text)?,
                Value::Blob(blob) => self.text(&BASE64_STANDARD.encode(blob))?,
            }
        }
        self.close("}");
        Ok(())
    }
}
