//! [`Instance`]: how a process learns that `quorumlite run` holds a node for it.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use quorumlite_system::Fence;

/// A process's relation to one data directory under `quorumlite run`.
#[derive(Debug, Clone, Copy)]
pub struct Instance {
    /// Set if the process belongs to the one active instance, and may write only as long as that
    /// is not replaced.
    pub fence: Option<Fence>,
}

impl Instance {
    /// The environment variable with the directories. Its items are separated as in `PATH`.
    pub const VARIABLE: &str = "QUORUMLITE_RUN";

    /// Returns `None` unless this process runs under a `quorumlite run` that holds `dir`, which
    /// must be canonical.
    pub fn of(dir: &Path) -> Option<Instance> {
        let list = env::var_os(Instance::VARIABLE)?;
        env::split_paths(&list).find_map(|item| {
            let fence = item.file_name().filter(|_| item.parent() == Some(dir))?.to_str()?;
            Some(Instance { fence: fence.parse().ok() })
        })
    }

    /// The value of [`Instance::VARIABLE`]. Each item is a directory, with its fence or a dash as a
    /// further component.
    ///
    /// # Errors
    /// If a path contains the separator.
    pub fn encode(all: &[(PathBuf, Instance)]) -> Result<OsString, env::JoinPathsError> {
        let fence = |it: &Instance| it.fence.map_or("-".to_owned(), |fence| fence.to_string());
        env::join_paths(all.iter().map(|(dir, instance)| dir.join(fence(instance))))
    }
}
