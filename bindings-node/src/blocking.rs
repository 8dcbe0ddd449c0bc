//! What the synchronous drivers (`ts/blocking/`) ask of a node: each call returns its outcome, not a promise.

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::host::absolute;
use quorumlite::{BackupOptions, Config, LoadOptions, Node, complete_statements};

use crate::config::OpenOptions;
use crate::connection::NativeConnection;
use crate::node::NativeNode;
use crate::operation::{ended, wait};
use crate::outcome::{Success, given};
use crate::runtime::forget;
use crate::session::SessionOptions;

/// Opens a node.
#[napi]
pub fn open_blocking<'e>(env: &'e Env, options: OpenOptions) -> Result<Object<'e>> {
    wait(env, async { Node::open(Config::try_from(options)?).await.map(Success::Opened) })
}

/// Closes it.
#[napi]
pub fn close_blocking<'e>(env: &'e Env, node: &NativeNode) -> Result<Object<'e>> {
    wait(env, async {
        let closed = node.node.close().await;
        forget(node.key);
        closed.map(|()| Success::Done)
    })
}

/// Writes its database into a new file.
#[napi]
pub fn backup_blocking<'e>(env: &'e Env, node: &NativeNode, path: String) -> Result<Object<'e>> {
    let backup = node.node.backup(absolute(path.into()), BackupOptions::default());
    wait(env, async { backup.await.map(Success::Backup) })
}

/// Replaces its content by that of a file.
#[napi]
pub fn load_blocking<'e>(env: &'e Env, node: &NativeNode, path: String) -> Result<Object<'e>> {
    let load = node.node.load(absolute(path.into()), LoadOptions::default());
    wait(env, async { load.await.map(Success::Backup) })
}

/// Opens a session on it whose calls block.
#[napi]
pub fn connect<'e>(env: &'e Env, node: &NativeNode, options: SessionOptions) -> Result<Object<'e>> {
    match quorumlite::SessionOptions::try_from(options).and_then(|o| node.node.session(o)) {
        Ok(session) => given(env, NativeConnection::new(session)),
        Err(e) => ended(env, e),
    }
}

/// The statements of a script, of which the last one needs no semicolon. One that ends within a string or a trigger is
/// given as a whole, for the core to refuse.
#[napi]
pub fn split_script(script: String) -> Vec<String> {
    let ended_by = |end| {
        let text = format!("{script}{end}");
        Some(complete_statements(&text)?.into_iter().map(String::from).collect())
    };
    [";", "\n;", "*/;"].into_iter().find_map(ended_by).unwrap_or_else(|| vec![script])
}

/// The text that gives only the first row of a SELECT; null where that is not known.
#[napi]
pub fn first_row_only(sql: String) -> Option<String> {
    quorumlite::first_row_only(&sql)
}
