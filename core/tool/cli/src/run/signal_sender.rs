//! Tells whether a signal has come from the command, on Linux.
//!
//! The command shares the process group of `run`, so that a terminal reaches both. Apache signals that
//! whole group when it stops or restarts, and means only its workers.
//!
//! This runs in the signal handler, before the sender can have been reaped. So it must not allocate
//! memory or take a lock.

use std::ffi::CStr;
use std::io::Write;

use rustix::fs::{Mode, OFlags};

/// Ends the search if the IDs are reused meanwhile.
const MAX_DEPTH: usize = 64;

/// Whether `process` is a descendant of `ancestor`.
pub fn is_descendant(process: i32, ancestor: i32) -> bool {
    let ancestors = std::iter::successors(parent_of(process), |process| parent_of(*process));
    ancestors.take(MAX_DEPTH).any(|process| process == ancestor)
}

/// See <https://man7.org/linux/man-pages/man5/proc_pid_stat.5.html>.
fn parent_of(process: i32) -> Option<i32> {
    let mut path = [0; 32];
    write!(&mut path[..], "/proc/{process}/stat").ok()?;
    let path = CStr::from_bytes_until_nul(&path).ok()?;
    let file = rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let mut start = [0; 128];
    let length = rustix::io::read(file, &mut start).ok()?;
    // The state and the parent follow the name, which is in parentheses.
    let fields = start[..length].rsplit(|byte| *byte == b')').next()?;
    str::from_utf8(fields).ok()?.split_whitespace().nth(1)?.parse().ok()
}
