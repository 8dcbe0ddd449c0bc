//! The descriptors that SQLite has of our files, and whether these still lead there.
//!
//! An application that closes a descriptor twice may close one of ours, and the next file that anybody opens gets its
//! number. SQLite would go on in that file, and give up its write-ahead log for what nobody finds again.

use std::ffi::{CStr, OsStr, c_int, c_void};
use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::FromRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork::Whole;
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

#[derive(Clone, Copy, PartialEq)]
struct Opened {
    /// A child has none of its parent's.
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

/// # Safety
/// `file` is one that the default VFS has opened.
unsafe fn number_of(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: such a file is longer than this, and begins with it.
    unsafe { (*file.cast::<UnixFile>()).number }
}

/// Takes note of the descriptor of `file`, which was opened as `name` just now.
///
/// # Safety
/// The default VFS has opened it.
pub unsafe fn note(file: *mut ffi::sqlite3_file, name: &CStr) {
    // SAFETY: promised by the caller.
    let number = unsafe { number_of(file) };
    let named = FileId::at(Path::new(OsStr::from_bytes(name.to_bytes())));
    // Else this SQLite is another one than this was written for, and nothing is known of its descriptors.
    if let (Ok(id), Ok(named)) = (FileId::of_descriptor(number), named)
        && id == named
    {
        let process = std::process::id();
        let _whole = Whole::new();
        let mut opened = OPENED.lock();
        opened.retain(|other| other.process == process && other.number != number);
        opened.push(Opened { process, number, id });
    }
}

/// Forgets the descriptor of `file`, which is about to be closed.
///
/// # Safety
/// As [`note`].
pub unsafe fn forget(file: *mut ffi::sqlite3_file) {
    // SAFETY: promised by the caller.
    let number = unsafe { number_of(file) };
    let _whole = Whole::new();
    OPENED.lock().retain(|other| other.number != number);
}

/// Whether all descriptors that SQLite has of the file `id` in this process still lead to it.
pub(crate) fn are_ours(id: FileId) -> bool {
    let process = std::process::id();
    let _whole = Whole::new();
    let opened = OPENED.lock();
    let mut of_file = opened.iter().filter(|opened| opened.process == process && opened.id == id);
    of_file.all(|opened| FileId::of_descriptor(opened.number).is_ok_and(|now| now == id))
}

/// Whether the descriptor of `file` still leads to where it did when it was opened.
///
/// # Safety
/// As [`note`].
pub unsafe fn is_ours(file: *mut ffi::sqlite3_file) -> bool {
    // SAFETY: promised by the caller.
    let number = unsafe { number_of(file) };
    let process = std::process::id();
    let _whole = Whole::new();
    let opened = OPENED.lock();
    let known = opened.iter().find(|other| other.number == number && other.process == process);
    known.is_none_or(|known| FileId::of_descriptor(number).is_ok_and(|now| now == known.id))
}

/// Calls `f` with the descriptor of `file`; not where that is not known.
///
/// # Safety
/// As [`note`], and it stays open meanwhile.
pub(crate) unsafe fn borrow<T>(
    file: *mut ffi::sqlite3_file,
    f: impl FnOnce(&File) -> T,
) -> Option<T> {
    // SAFETY: promised by the caller.
    let number = unsafe { number_of(file) };
    let whole = Whole::new();
    let is_known = OPENED.lock().iter().any(|other| other.number == number);
    drop(whole);
    // SAFETY: it is SQLite's, and open; and it is not closed here.
    is_known.then(|| f(&ManuallyDrop::new(unsafe { File::from_raw_fd(number) })))
}
