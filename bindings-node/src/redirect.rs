//! The native side of `quorumlite/register`. See [`quorumlite_cli::redirect`].

use std::collections::HashMap;
use std::path::Path;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite_cli::redirect;

use crate::node::NativeNode;
use crate::operation::{ended, wait};
use crate::outcome::given;
use crate::runtime::Handle;

/// Returns the environment variables to set.
#[napi]
pub fn redirect_install(env: &Env) -> Result<Object<'_>> {
    let variables: HashMap<String, String> = match redirect::install(&[]) {
        Ok(all) => all.into_iter().map(|(k, v)| (k.into(), v.to_string_lossy().into())).collect(),
        Err(e) => return ended(env, e),
    };
    given(env, variables)
}

/// Opens the node of a redirected file. Blocks.
#[napi]
pub fn redirect_open(
    env: &Env,
    file: String,
    position: u32,
    is_connecting: bool,
) -> Result<Object<'_>> {
    wait(env, async {
        let shared = redirect::open(Path::new(&file), position as usize, is_connecting).await?;
        Ok(NativeNode::success(Handle::Shared(shared)))
    })
}

/// The absolute path without symbolic links.
#[napi]
pub fn redirect_resolve(path: String) -> String {
    redirect::resolve(Path::new(&path)).to_string_lossy().into_owned()
}

/// Whether this file's node must start before the application asks for it.
#[napi]
pub fn redirect_must_start(file: String, position: u32) -> bool {
    redirect::must_start(Path::new(&file), position as usize)
}

/// Prints the remaining warnings.
#[napi]
pub fn redirect_finish() {
    redirect::finish();
}

/// Registers the VFS with the SQLite that the loaded `library` exports. Returns false if it has none.
#[napi]
pub fn vfs_register_in(env: &Env, library: String) -> Result<Object<'_>> {
    match quorumlite::pages::register_in(Path::new(&library)) {
        Ok(has_sqlite) => given(env, has_sqlite),
        Err(e) => ended(env, e),
    }
}
