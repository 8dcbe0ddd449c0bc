//! Living in somebody else's process: it forks, changes its working directory, closes descriptors,
//! blocks signals, and may run out of threads.
//!
//! What is different on Windows lies in `windows/`.

pub mod boot;
#[cfg_attr(windows, path = "windows/descriptors.rs")]
pub mod descriptors;
pub mod disk;
mod file_id;
pub mod files;
pub mod floats;
pub mod folder;
#[cfg_attr(windows, path = "windows/fork.rs")]
pub mod fork;
pub mod memory_file;
pub mod memory_folder;
pub mod private;
#[cfg_attr(windows, path = "windows/system.rs")]
pub mod system;
#[cfg(windows)]
#[path = "windows/user.rs"]
pub mod user;
pub mod write_back;

/// `path`, from the root on: the process may change its working directory before the path is used.
pub fn absolute(path: std::path::PathBuf) -> std::path::PathBuf {
    // An empty one is refused where it is used.
    std::path::absolute(&path).unwrap_or(path)
}
