//! Functions for the synchronous drivers (`ts/blocking/`). They return outcomes, not promises.

use napi::bindgen_prelude::{Either, Object};
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::driver::{self, SharedNode};
use quorumlite::host::absolute;
use quorumlite::{BackupOptions, Config, LoadOptions};

use crate::connection::NativeConnection;
use crate::node::{NativeNode, OpenOptions};
use crate::operation::{ended, wait};
use crate::outcome::{Success, given};
use crate::runtime::{Handle, unregister};
use crate::session::SessionOptions;

/// Opens a node that lingers after its last connection has closed.
#[napi]
pub fn open_blocking<'e>(env: &'e Env, options: OpenOptions) -> Result<Object<'e>> {
    wait(env, async {
        let config = Config::try_from(options.config)?;
        let shared = match SharedNode::try_get(&config) {
            Some(shared) => shared,
            None => SharedNode::open(config).await?,
        };
        Ok(NativeNode::success(Handle::Shared(shared)))
    })
}

/// Releases a node from `open_blocking`.
#[napi]
pub fn close_blocking<'e>(env: &'e Env, node: &NativeNode) -> Result<Object<'e>> {
    wait(env, async {
        if let Some(handle) = unregister(node.key) {
            handle.close().await?;
        }
        Ok(Success::Done)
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

/// Opens a blocking session. Its driver sets the busy timeout with a PRAGMA.
#[napi]
pub fn connect<'e>(env: &'e Env, node: &NativeNode, options: SessionOptions) -> Result<Object<'e>> {
    match quorumlite::SessionOptions::try_from(options).and_then(|o| node.node.session(o)) {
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
pub fn sqlite_version() -> String {
    quorumlite::sqlite_version().into()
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
