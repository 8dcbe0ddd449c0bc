//! The core's durable outbox for JavaScript. See `ts/outbox.ts`.

use napi::bindgen_prelude::Object;
use napi_derive::napi;
use quorumlite::{OutboxRow, OutboxWrite, Params};

use crate::config::seconds;
use crate::convert::{Sql, statements};
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::outcome::{Lazy, failure};
use crate::ts;
use crate::value::{JsSqlValue, values};

#[napi]
pub fn outbox_add(node: &NativeNode, batch: Vec<Sql>) -> Call<f64> {
    let added = node.node.outbox().add_batch(statements(batch));
    Call::detached(None, async move { Ok(added.await? as f64) })
}

#[napi]
pub fn outbox_list(node: &NativeNode, rejected: bool) -> Call<Vec<ts::NativeOutboxWrite>> {
    let outbox = node.node.outbox();
    let bigint = node.bigint;
    Call::abandoned(None, async move {
        let writes = if rejected { outbox.rejected().await? } else { outbox.pending().await? };
        Ok(Vec::from_iter(writes.into_iter().map(|stored| write(stored, bigint))))
    })
}

#[napi]
pub fn outbox_dismiss(node: &NativeNode, id: f64) -> Call {
    let outbox = node.node.outbox();
    Call::detached(None, async move { outbox.dismiss(id as u64).await })
}

#[napi]
pub fn outbox_apply_again(node: &NativeNode, id: f64) -> Call<f64> {
    let outbox = node.node.outbox();
    Call::detached(None, async move { Ok(outbox.apply_again(id as u64).await? as f64) })
}

#[napi]
pub fn outbox_flush(node: &NativeNode, timeout: Option<f64>, cancel: Cancel<'_>) -> Call {
    let outbox = node.node.outbox();
    Call::abandoned(cancel, async move { outbox.flush(seconds("timeout", timeout)?).await })
}

/// A `NativeOutboxWrite` of `ts/native-types.ts`.
fn write(write: OutboxWrite, bigint: bool) -> Lazy {
    Lazy::new(move |env| {
        let mut statements = env.create_array(0)?;
        for statement in write.statements {
            match statement.params {
                Params::Positional(all) => {
                    statements.insert((statement.sql, values(&all, bigint)))?
                }
                Params::Named(all) => {
                    let mut named = Object::new(env)?;
                    for (name, value) in &all {
                        named.set(name, JsSqlValue(value, bigint))?;
                    }
                    statements.insert((statement.sql, named))?;
                }
            }
        }
        let mut o = Object::new(env)?;
        o.set("id", write.id as f64)?;
        o.set("database", write.database)?;
        o.set("statements", statements)?;
        o.set("failure", write.error.map(failure))?;
        o.set("addedAtMs", write.added_at_ms as f64)?;
        o.set("rejectedAtMs", write.rejected_at_ms.map(|ms| ms as f64))?;
        o.set("rows", Vec::from_iter(write.rows.into_iter().map(|each| row(each, bigint))))?;
        Ok(o)
    })
}

/// A `NativeOutboxRow` of `ts/native-types.ts`.
fn row(row: OutboxRow, bigint: bool) -> Lazy {
    Lazy::new(move |env| {
        let mut o = Object::new(env)?;
        o.set("table", row.table)?;
        o.set("columns", row.columns)?;
        o.set("key", row.key)?;
        for (name, all) in [("seen", row.seen), ("wanted", row.wanted), ("found", row.found)] {
            o.set(name, all.as_deref().map(|all| values(all, bigint)))?;
        }
        Ok(o)
    })
}
