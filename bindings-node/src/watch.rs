//! [`NativeWatch`]: the core's live queries for JavaScript.

use std::sync::Arc;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::Watch;

use crate::config::seconds;
use crate::convert::{Parameters, statement};
use crate::node::NativeNode;
use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::{Success, given};

/// Resolves to a `NativeWatch`.
#[napi]
pub fn open_watch<'e>(
    env: &'e Env,
    node: &NativeNode,
    sql: String,
    params: Parameters,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let (bigint, node, statement) = (node.bigint, node.node.clone(), statement(sql, params));
    start(env, bigint, cancel, OnCancel::Abandon, async move {
        let watch = Arc::new(node.watch(statement.sql, statement.params).await?);
        Ok(Success::custom(move |env, bigint| given(env, NativeWatch { watch, bigint })))
    })
}

/// The native side of a live query. When garbage collected, it is closed.
#[napi]
pub struct NativeWatch {
    watch: Arc<Watch>,
    bigint: bool,
}

#[napi]
impl NativeWatch {
    /// Resolves to the next result, or to null after `timeout` seconds or `close`.
    #[napi]
    pub fn next<'e>(&self, env: &'e Env, timeout: Option<f64>) -> Result<Object<'e>> {
        let watch = self.watch.clone();
        start(env, self.bigint, None, OnCancel::Detach, async move {
            watch.next(seconds("timeout", timeout)?).await.map(Success::Next)
        })
    }

    /// Ends the live query. Further calls do nothing.
    #[napi]
    pub fn close(&self) {
        self.watch.close();
    }
}
