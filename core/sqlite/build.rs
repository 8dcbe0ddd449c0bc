//! Sets `cfg(preupdate_hook)` if libsqlite3-sys compiles SQLite with the pre-update hook.

use std::env;

const OPTION: &str = "SQLITE_ENABLE_PREUPDATE_HOOK";

fn main() {
    println!("cargo::rustc-check-cfg=cfg(preupdate_hook)");
    println!("cargo::rerun-if-env-changed=LIBSQLITE3_FLAGS");
    let mut has_hook = env::var_os("CARGO_FEATURE_FEEDS").is_some();
    // As for the C compiler, the last flag wins. libsqlite3-sys adds a missing `-D`.
    for flag in env::var("LIBSQLITE3_FLAGS").unwrap_or_default().split_whitespace() {
        let name = flag.split_once('=').map_or(flag, |(name, _)| name);
        match name.strip_suffix(OPTION) {
            Some("-D" | "") => has_hook = true,
            Some("-U") => has_hook = false,
            _ => {}
        }
    }
    if has_hook {
        println!("cargo::rustc-cfg=preupdate_hook");
    }
}
