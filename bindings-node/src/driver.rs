//! The calls that put a real SQLite driver on a node's file (`ts/node-file.ts`), and that the
//! adapters of ORMs need. All of them block.

use napi_derive::napi;
use quorumlite::Config;
use quorumlite::driver::{self, SharedNode};

use crate::node::{NativeNode, OpenOptions};
use crate::operation::{Call, block};
use crate::runtime::{Handle, unregister};
use crate::ts;

/// Opens a node that lingers after its last connection has closed.
#[napi]
pub fn open_shared(options: OpenOptions) -> Call<ts::NativeNode> {
    Call::now(|| {
        let shared = block(SharedNode::open(Config::try_from(options.config)?))?;
        Ok(NativeNode::lazy(Handle::Shared(shared), false))
    })
}

/// The data directory that a path or a `quorumlite:` URL names.
#[napi]
pub fn data_directory(source: String) -> Call<String> {
    Call::now(|| Ok(driver::apply_url(Config::new(source))?.dir().to_string_lossy().into_owned()))
}

/// Releases a node from `open_shared`. Further calls do nothing.
#[napi]
pub fn close_shared(node: &NativeNode) -> Call {
    Call::now(|| unregister(node.key).map_or(Ok(()), |handle| block(handle.close())))
}

/// The path to open, and the PRAGMA to run on the new connection.
#[napi]
pub fn driver_file(node: &NativeNode, consistency: Option<String>) -> Call<(String, String)> {
    Call::now(|| {
        let file =
            driver::file(&node.node, consistency.map(|level| level.parse()).transpose()?, None)?;
        Ok((file.path.to_string_lossy().into_owned(), file.pragma))
    })
}

/// The statements of a script.
#[napi]
pub fn split_script(script: String) -> Vec<String> {
    driver::split_script(&script).map(str::to_owned).collect()
}
