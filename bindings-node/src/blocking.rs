//! Functions for the synchronous drivers (`ts/blocking/`). They return outcomes, not promises.

use napi::bindgen_prelude::{Either, Object};
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::host::absolute;
use quorumlite::{BackupOptions, Config, LoadOptions, Node, driver};

use crate::connection::NativeConnection;
use crate::node::{NativeNode, OpenOptions};
use crate::operation::{ended, wait};
use crate::outcome::{Success, given};
use crate::runtime::unregister;
use crate::session::{SessionOptions, open_session};

/// Opens a node.
#[napi]
pub fn open_blocking<'e>(env: &'e Env, options: OpenOptions) -> Result<Object<'e>> {
    wait(env, async {
        Node::open(Config::try_from(options.config)?).await.map(NativeNode::success)
    })
}

/// Closes a node.
#[napi]
pub fn close_blocking<'e>(env: &'e Env, node: &NativeNode) -> Result<Object<'e>> {
    wait(env, async {
        let closed = node.node.close().await;
        unregister(node.key);
        closed.map(|()| Success::Done)
    })
}

/// Writes the database to a new file.
#[napi]
pub fn backup_blocking<'e>(env: &'e Env, node: &NativeNode, path: String) -> Result<Object<'e>> {
    let backup = node.node.backup(absolute(path.into()), BackupOptions::default());
    wait(env, async { backup.await.map(Success::Backup) })
}

/// Replaces the database with the contents of a file.
#[napi]
pub fn load_blocking<'e>(env: &'e Env, node: &NativeNode, path: String) -> Result<Object<'e>> {
    let load = node.node.load(absolute(path.into()), LoadOptions::default());
    wait(env, async { load.await.map(Success::Backup) })
}

/// Opens a blocking session.
#[napi]
pub fn connect<'e>(env: &'e Env, node: &NativeNode, options: SessionOptions) -> Result<Object<'e>> {
    match open_session(&node.node, options) {
        Ok(session) => given(env, NativeConnection::new(session)),
        Err(e) => ended(env, e),
    }
}

/// The statements of a script, without leading comments or semicolons.
#[napi]
pub fn split_script(script: String) -> Vec<String> {
    driver::split_script(&script).map(|sql| driver::first_statement(sql).0.to_owned()).collect()
}

/// The text between parameters as strings, and each parameter as its zero-based index.
#[napi]
pub fn split_at_parameters(sql: String) -> Vec<Either<String, u32>> {
    let segments = driver::split_at_parameters(&sql).into_iter();
    segments
        .map(|(text, index)| index.map_or_else(|| Either::A(text.into()), |i| Either::B(i as u32)))
        .collect()
}

#[napi]
pub fn is_blank(sql: String) -> bool {
    driver::is_blank(&sql)
}

/// Adds `LIMIT 1` to a SELECT; returns null if that is not safe.
#[napi]
pub fn first_row_only(sql: String) -> Option<String> {
    quorumlite::first_row_only(&sql)
}
