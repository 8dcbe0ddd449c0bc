//! Checks that SQLite's file descriptors still refer to our files.
//!
//! An application that closes a descriptor twice may close one of ours, whose number is then
//! reused. SQLite would checkpoint into the wrong file and discard the WAL.

use std::ffi::{CStr, OsStr, c_int, c_void};
use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::FromRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork::ForkGuard;
use quorumlite_base::sync::Mutex;

use super::file::InnerFile;

#[derive(Clone, Copy, PartialEq)]
struct Opened {
    /// A forked child ignores its parent's entries.
    process: u32,
    number: c_int,
    id: FileId,
}

static OPENED: Mutex<Vec<Opened>> = Mutex::new(Vec::new());

/// The beginning of an open file of SQLite's default VFS (`unixFile` in its source).
#[repr(C)]
struct UnixFile {
    methods: *const c_void,
    vfs: *const c_void,
    inode: *const c_void,
    number: c_int,
}

/// A descriptor that SQLite owns. It is registered until this value is dropped.
pub(super) struct Descriptor {
    opened: Opened,
    file: ManuallyDrop<File>,
}

impl Descriptor {
    /// Registers the descriptor of `file`. Returns `None` if it does not refer to `name`, which
    /// means that SQLite's layout has changed.
    ///
    /// # Safety
    /// The default VFS has opened `file`, which outlives the result.
    pub(super) unsafe fn track(file: &mut InnerFile, name: &CStr) -> Option<Self> {
        // SAFETY: a file of the default VFS starts with these fields.
        let number = unsafe { (*file.as_ptr().cast::<UnixFile>()).number };
        let named = FileId::at(Path::new(OsStr::from_bytes(name.to_bytes()))).ok()?;
        let id = FileId::of_descriptor(number).ok().filter(|id| *id == named)?;
        let opened = Opened { process: std::process::id(), number, id };
        let _no_fork = ForkGuard::new();
        let mut all = OPENED.lock();
        all.retain(|other| other.process == opened.process && other.number != number);
        all.push(opened);
        // SAFETY: the descriptor is open, and is never closed through this value.
        Some(Descriptor { opened, file: ManuallyDrop::new(unsafe { File::from_raw_fd(number) }) })
    }

    /// Whether it still refers to the file that was opened.
    pub(super) fn is_ours(&self) -> bool {
        FileId::of_descriptor(self.opened.number).is_ok_and(|now| now == self.opened.id)
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        let _no_fork = ForkGuard::new();
        OPENED.lock().retain(|other| other.number != self.opened.number);
    }
}

/// Whether all of SQLite's descriptors for the file `id` in this process still refer to it.
pub(crate) fn are_ours(id: FileId) -> bool {
    let process = std::process::id();
    let _no_fork = ForkGuard::new();
    let opened = OPENED.lock();
    let mut of_file = opened.iter().filter(|opened| opened.process == process && opened.id == id);
    of_file.all(|opened| FileId::of_descriptor(opened.number).is_ok_and(|now| now == id))
}
