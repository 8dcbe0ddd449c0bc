//! The core's durable outbox for JavaScript. See `ts/outbox.ts`.

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::{OutboxWrite, Params};

use crate::config::seconds;
use crate::convert::{Parameters, statement};
use crate::node::NativeNode;
use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::{Success, failure, given};
use crate::value::JsSqlValue;

/// `sqls` and `params` have the same length.
#[napi]
pub fn outbox_add<'e>(
    env: &'e Env,
    node: &NativeNode,
    sqls: Vec<String>,
    params: Vec<Parameters>,
) -> Result<Object<'e>> {
    let outbox = node.node.outbox();
    let statements: Vec<_> = sqls.into_iter().zip(params).map(|(s, p)| statement(s, p)).collect();
    let work = outbox.add_batch(statements);
    start(env, false, None, OnCancel::Detach, async move { work.await.map(Success::Number) })
}

/// Resolves to an array of `NativeOutboxWrite`.
#[napi]
pub fn outbox_list<'e>(env: &'e Env, node: &NativeNode, rejected: bool) -> Result<Object<'e>> {
    let outbox = node.node.outbox();
    start(env, node.bigint, None, OnCancel::Abandon, async move {
        let writes = if rejected { outbox.rejected().await? } else { outbox.pending().await? };
        Ok(Success::custom(move |env, bigint| {
            let writes = writes.into_iter().map(|write| write_object(env, write, bigint));
            given(env, writes.collect::<Result<Vec<_>>>()?)
        }))
    })
}

#[napi]
pub fn outbox_dismiss<'e>(env: &'e Env, node: &NativeNode, id: f64) -> Result<Object<'e>> {
    let outbox = node.node.outbox();
    let work = async move { outbox.dismiss(id as u64).await.map(|()| Success::Done) };
    start(env, false, None, OnCancel::Detach, work)
}

#[napi]
pub fn outbox_flush<'e>(
    env: &'e Env,
    node: &NativeNode,
    timeout: Option<f64>,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let outbox = node.node.outbox();
    start(env, false, cancel, OnCancel::Abandon, async move {
        outbox.flush(seconds("timeout", timeout)?).await.map(|()| Success::Done)
    })
}

fn write_object(env: &Env, write: OutboxWrite, bigint: bool) -> Result<Object<'_>> {
    let mut statements = env.create_array(0)?;
    for statement in write.statements {
        let mut pair = env.create_array(0)?;
        pair.insert(statement.sql)?;
        match statement.params {
            Params::Positional(values) => {
                pair.insert(Vec::from_iter(values.iter().map(|v| JsSqlValue(v, bigint))))?;
            }
            Params::Named(values) => {
                let mut named = Object::new(env)?;
                for (name, value) in &values {
                    named.set(name, JsSqlValue(value, bigint))?;
                }
                pair.insert(named)?;
            }
        }
        statements.insert(pair)?;
    }
    let mut object = Object::new(env)?;
    object.set("id", write.id as f64)?;
    object.set("statements", statements)?;
    if let Some(error) = write.error {
        object.set("failure", failure(env, &error.into())?)?;
    }
    Ok(object)
}
