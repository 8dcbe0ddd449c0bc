//! [`NativeWatch`]: the core's live queries for JavaScript.

use std::sync::Arc;

use napi_derive::napi;
use quorumlite::Watch;

use crate::config::seconds;
use crate::convert::Sql;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::rows::rows;
use crate::ts;

#[napi]
pub fn open_watch(node: &NativeNode, sql: Sql, cancel: Cancel<'_>) -> Call<NativeWatch> {
    let bigint = node.bigint;
    let node = node.node.clone();
    Call::abandoned(cancel, async move {
        Ok(NativeWatch { watch: node.watch(sql.0.sql, sql.0.params).await?.into(), bigint })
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
    pub fn next(&self, timeout: Option<f64>) -> Call<Option<ts::NativeRows>> {
        let watch = self.watch.clone();
        let bigint = self.bigint;
        Call::detached(None, async move {
            Ok(watch.next(seconds("timeout", timeout)?).await?.map(|next| rows(next, bigint)))
        })
    }

    /// Ends the live query. Further calls do nothing.
    #[napi]
    pub fn close(&self) {
        self.watch.close();
    }
}
