//! Living in somebody else's process: it forks, changes its working directory, closes descriptors,
//! blocks signals, and may run out of threads.
//!
//! For programs that use this crate there is [`runtime`], which the language bindings run on. What
//! the crate does in a process is told in `docs/embedding.md`. What is different on Windows lies in `windows/`.

pub(crate) mod boot;
#[cfg_attr(windows, path = "windows/descriptors.rs")]
pub(crate) mod descriptors;
pub(crate) mod files;
pub(crate) mod floats;
pub(crate) mod folder;
#[cfg_attr(windows, path = "windows/fork.rs")]
pub(crate) mod fork;
mod logging;
pub(crate) mod memory_file;
pub(crate) mod memory_folder;
#[cfg_attr(windows, path = "windows/system.rs")]
pub(crate) mod system;
#[cfg(windows)]
#[path = "windows/user.rs"]
pub(crate) mod user;
pub(crate) mod write_back;

/// `path`, from the root on: the process may change its working directory before the path is used.
#[doc(hidden)]
pub fn absolute(path: std::path::PathBuf) -> std::path::PathBuf {
    // An empty one is refused where it is used.
    std::path::absolute(&path).unwrap_or(path)
}

#[doc(hidden)]
pub use logging::{LogRecord, start_logging};
#[doc(hidden)]
pub use system::open_last;

pub use crate::env::runtime::{Runtime, runtime};
#[doc(hidden)]
pub use crate::env::threads::start as spawn_thread;
