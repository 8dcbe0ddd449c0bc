//! The [`writer::Writer`]: applies log entries exactly once, and installs snapshots and loaded
//! files.

pub(crate) mod command;
pub(crate) mod dispatch;
pub(crate) mod entry;
pub(crate) mod import;
pub(crate) mod install;
pub(crate) mod load;
pub(crate) mod load_step;
pub(crate) mod locked;
pub(crate) mod open;
pub(crate) mod pause;
pub(crate) mod repair;
pub(crate) mod replay;
pub(crate) mod scratch;
pub(crate) mod step;
mod vacuum;
pub(crate) mod verify;
pub(crate) mod writer;
