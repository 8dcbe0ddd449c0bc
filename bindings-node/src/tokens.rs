//! The calls that manage device tokens. `ts/node.ts` documents them.

use std::time::Duration;

use napi_derive::napi;

use crate::generated::TokenInfo;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};

#[napi]
pub fn issue_token(
    node: &NativeNode,
    name: String,
    rights: String,
    expires: Option<f64>,
    databases: Option<Vec<String>>,
    cancel: Cancel<'_>,
) -> Call {
    let node = node.node.clone();
    // The core refuses a lifetime of 0.
    let expires = expires.map(|ms| Duration::try_from_secs_f64(ms / 1e3).unwrap_or_default());
    Call::detached(cancel, async move {
        node.issue_token(&name, rights.parse()?, expires, databases).await
    })
}

#[napi]
pub fn revoke_token(node: &NativeNode, name: String, cancel: Cancel<'_>) -> Call {
    let node = node.node.clone();
    Call::detached(cancel, async move { node.revoke_token(&name).await })
}

#[napi]
pub fn tokens(node: &NativeNode, cancel: Cancel<'_>) -> Call {
    let node = node.node.clone();
    Call::abandoned(cancel, async move {
        Ok(Vec::from_iter(node.tokens().await?.into_iter().map(TokenInfo::from)))
    })
}
