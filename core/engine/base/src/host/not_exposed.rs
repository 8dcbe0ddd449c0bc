//! Replaces `exposed.rs` on systems other than Linux, where a node serves no other users.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

pub fn protect(_: &Path) -> bool {
    false
}

pub fn is_exposed(_: &Path) -> bool {
    false
}

pub fn in_folder<T>(path: &Path, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    work(path)
}

pub fn open(path: &Path, options: &OpenOptions) -> io::Result<File> {
    options.open(path)
}

#[cfg(unix)]
pub fn open_dir(path: &Path) -> io::Result<File> {
    File::open(path)
}

pub fn canonicalize_dir(path: &Path) -> io::Result<PathBuf> {
    #[cfg(unix)]
    return std::fs::canonicalize(path);
    #[cfg(windows)]
    super::system::canonicalize(path)
}
