//! The ballast file: disk space that a node holds in its data directory, and releases when the disk
//! is full, so that it can still restart and delete data.

use std::io;
use std::path::Path;

use super::disk::Space;
use super::files;
use super::private::{self, Existing};

const FILE: &str = "quorumlite.ballast";

/// The size in bytes of the ballast in the data directory `dir`; 0 if there is none.
pub fn len(dir: &Path) -> u64 {
    files::len(&dir.join(FILE)).unwrap_or(0)
}

/// Allocates the ballast without writing it. Leaves no file after an error.
pub fn create(dir: &Path, bytes: u64) -> io::Result<()> {
    let created = private::create_file(&dir.join(FILE), Existing::Truncate)
        .and_then(|file| fs4::FileExt::allocate(&file, bytes));
    created.inspect_err(|_| _ = release(dir))
}

/// Deletes the ballast. Returns false if there was none.
pub fn release(dir: &Path) -> bool {
    files::remove_file(dir.join(FILE).as_path()).is_ok()
}

/// Deletes the ballast if opening the node might otherwise fail.
pub fn release_if_full(dir: &Path) {
    if Space::at(dir).is_some_and(|space| space.free < space.reserve()) {
        release(dir);
    }
}
