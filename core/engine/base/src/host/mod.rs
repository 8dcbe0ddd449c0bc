//! Defensive access to the host process, which may fork, change its working directory, close
//! descriptors, block signals or run out of threads.
//!
//! The Windows implementations are in `windows/`.

#[cfg(unix)]
pub mod accounts;
pub mod ballast;
pub mod boot;
#[cfg_attr(windows, path = "windows/descriptors.rs")]
pub mod descriptors;
pub mod disk;
pub mod durable;
#[cfg_attr(not(target_os = "linux"), path = "not_exposed.rs")]
pub mod exposed;
mod file_id;
pub mod files;
pub mod floats;
pub mod folder;
#[cfg_attr(windows, path = "windows/fork.rs")]
pub mod fork;
#[cfg_attr(windows, path = "windows/locale.rs")]
pub mod locale;
pub mod lock_holders;
#[cfg(unix)]
pub(crate) mod owner;
pub mod per_process;
pub mod persistent_id;
pub mod private;
pub mod process;
#[cfg_attr(windows, path = "windows/system.rs")]
pub mod system;
pub mod temporary_folder;
#[cfg(windows)]
#[path = "windows/user.rs"]
pub mod user;
pub mod write_back;

/// Makes `path` absolute, since the working directory may change before it is used.
pub fn absolute(path: std::path::PathBuf) -> std::path::PathBuf {
    // An empty path is rejected later, when it is used.
    std::path::absolute(&path).unwrap_or(path)
}

/// Whether the process is stopped by a signal. Only Linux tells.
pub fn is_process_stopped(process: u32) -> bool {
    let stat = std::fs::read(format!("/proc/{process}/stat")).unwrap_or_default();
    // The state follows the name, which is in parentheses and may have any bytes.
    stat.rsplit(|byte| *byte == b')').next().is_some_and(|rest| rest.starts_with(b" T"))
}
