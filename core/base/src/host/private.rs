//! Creates files and directories with owner-only permissions. Existing ones keep theirs. On Windows
//! only [`create_dir`] sets an ACL; everything else inherits from its parent directory.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::path::Path;

/// Creates `path` and any missing parents. Succeeds if it exists.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    builder().recursive(true).create(path)
}

/// Creates the directory `path`.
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

/// Options that open a file for writing and create it if it is missing.
pub fn create_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}
