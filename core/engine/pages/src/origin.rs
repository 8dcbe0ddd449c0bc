//! [`Origin`]: the circumstances in which a node last used a file. After a restart, they tell a
//! power cut from a killed process, and a missing volume from a deleted file.

use std::path::Path;

use quorumlite_base::host::boot;
use quorumlite_base::host::folder::FileId;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Origin {
    /// A hash of the system's boot ID, or 0 if it has none.
    pub(crate) boot: u64,
    /// How many levels above the file its volume was mounted, or 0 if that also has the data
    /// directory. The number of a device would not survive a reboot.
    pub(crate) mount_level: u64,
}

impl Origin {
    /// The present circumstances of `file`, which belongs to the data directory `dir`.
    pub(crate) fn of(file: &Path, dir: &Path) -> Origin {
        let is_separate = device(file) != device(dir);
        let level = is_separate.then(|| file.ancestors().position(is_mount_point)).flatten();
        Origin { boot: current_boot(), mount_level: level.unwrap_or(0) as u64 }
    }

    pub(crate) fn is_from_this_boot(self) -> bool {
        self.boot != 0 && self.boot == current_boot()
    }

    /// Whether a volume is still mounted where that of `file` was.
    pub(crate) fn is_mounted(self, file: &Path) -> bool {
        self.mount_level == 0
            || file.ancestors().nth(self.mount_level as usize).is_some_and(is_mount_point)
    }
}

fn current_boot() -> u64 {
    let id = boot::id();
    if id.is_empty() { 0 } else { xxh3_64(&id) }
}

fn is_mount_point(path: &Path) -> bool {
    device(path).is_some_and(|own| path.parent().and_then(device) != Some(own))
}

fn device(path: &Path) -> Option<u64> {
    Some(FileId::of_target(path).ok()?.numbers().0)
}
