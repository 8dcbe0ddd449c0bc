//! Detects and contains a command that stalls the apply thread or crashes the process.

pub(crate) mod commit_guard;
pub(crate) mod crash_marker;
pub(crate) mod marker_file;
pub(crate) mod monitor;
