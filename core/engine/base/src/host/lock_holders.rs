//! Finds the processes that have a lock on a file.
//!
//! `/proc/locks` names no process for a lock that belongs to a descriptor, so this looks at each
//! descriptor (<https://man7.org/linux/man-pages/man5/proc_pid_fdinfo.5.html>). It never opens the
//! file, because closing that would release the POSIX locks of this process.

use std::fs::{self, DirEntry};
use std::ops::RangeInclusive;
use std::path::Path;

use super::folder::FileId;

/// Describes each process that has locked the byte at `offset` of `path`, as in "litestream
/// (process 7)". Only Linux tells, and only about the processes that this user may inspect.
pub fn lock_holders(path: &Path, offset: u64) -> Vec<String> {
    if !cfg!(target_os = "linux") {
        return Vec::new();
    }
    let Ok(file) = FileId::of_target(path) else { return Vec::new() };
    // The names are compared first, because another file may be on a disk that hangs.
    let is_of_file = |descriptor: &DirEntry| {
        fs::read_link(descriptor.path()).is_ok_and(|target| target.file_name() == path.file_name())
            && FileId::of_target(&descriptor.path()).is_ok_and(|found| found == file)
    };
    let mut holders = Vec::new();
    for entry in list("/proc".as_ref()) {
        let Ok(id) = entry.file_name().to_string_lossy().parse::<u32>() else { continue };
        let process = entry.path();
        let has_lock = |descriptor: DirEntry| {
            let details = read(&process.join("fdinfo").join(descriptor.file_name()));
            details.lines().filter_map(locked_bytes).any(|bytes| bytes.contains(&offset))
        };
        if list(&process.join("fd")).filter(is_of_file).any(has_lock) {
            holders.push(format!("{} (process {id})", read(&process.join("comm")).trim_end()));
        }
    }
    holders
}

/// Parses a line such as `lock: 1: POSIX ADVISORY READ 7 fe:00:9978104 124 124`.
fn locked_bytes(line: &str) -> Option<RangeInclusive<u64>> {
    let mut words = line.strip_prefix("lock:")?.split_whitespace();
    let last = words.next_back()?.parse().ok()?;
    let first = words.next_back()?.parse().ok()?;
    Some(first..=last)
}

fn list(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}
