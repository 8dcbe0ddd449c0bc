//! Making files and directories that only their owner may read and write: what lies in them may be
//! anybody's secrets. What is there already keeps its permissions. On Windows only [`create_dir`] says who may: all
//! else is as the directory that it is made in.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::path::Path;

/// Makes the directory `path`, and those above it where they are missing. No error where it is there.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    builder().recursive(true).create(path)
}

/// Makes the directory `path`.
pub fn create_dir(path: &Path) -> io::Result<()> {
    #[cfg(windows)]
    return crate::host::user::create_dir(path);
    #[cfg(unix)]
    builder().create(path)
}

fn builder() -> DirBuilder {
    #[cfg_attr(not(unix), allow(unused_mut))]
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

/// Options that open a file to write, and make it where it is missing.
pub fn create_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}
