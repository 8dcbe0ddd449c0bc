//! Detects exhausted file descriptors, which SQLite reports only as a failure to open.

use std::io;

use quorumlite_base::host::disk::{Cause, is_too_many_files};

use crate::runtime::context;

/// Remembers why a file could not be opened just now, on this thread.
pub(crate) fn note(reason: Option<i32>) {
    context::with(|c| c.too_many_files.set(reason.is_some_and(is_too_many_files)));
    if reason.is_some_and(|code| Cause::of(&io::Error::from_raw_os_error(code)) == Cause::Full) {
        super::disk_full::refuse();
    }
}

/// As [`note`], with the last operating system error.
pub(crate) fn note_last() {
    note(io::Error::last_os_error().raw_os_error());
}
