//! The calls that manage device tokens. `ts/node.ts` documents them.

use std::time::Duration;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;

use crate::generated::TokenInfo;
use crate::node::NativeNode;
use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::{Success, given};

#[napi]
pub fn issue_token<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    rights: String,
    expires: Option<f64>,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let node = node.node.clone();
    // The core refuses a lifetime of 0.
    let expires = expires.map(|ms| Duration::try_from_secs_f64(ms / 1e3).unwrap_or_default());
    start(env, false, cancel, OnCancel::Detach, async move {
        let token = node.issue_token(&name, rights.parse()?, expires).await?;
        Ok(Success::custom(move |env, _| given(env, token)))
    })
}

#[napi]
pub fn revoke_token<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let node = node.node.clone();
    let work = async move { node.revoke_token(&name).await.map(|()| Success::Done) };
    start(env, false, cancel, OnCancel::Detach, work)
}

#[napi]
pub fn tokens<'e>(env: &'e Env, node: &NativeNode, cancel: Cancel<'_>) -> Result<Object<'e>> {
    let node = node.node.clone();
    start(env, false, cancel, OnCancel::Abandon, async move {
        let tokens: Vec<_> = node.tokens().await?.into_iter().map(TokenInfo::from).collect();
        Ok(Success::custom(move |env, _| given(env, tokens)))
    })
}
