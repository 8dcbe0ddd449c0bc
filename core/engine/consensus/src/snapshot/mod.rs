//! Snapshots: how a node catches up without the log.
//!
//! The receiver drives every transfer, and gets only the pages whose checksums differ from its own:
//!
//! 1. It fetches the system database of one member into a file beside its own, and verifies that.
//! 2. It fetches the application's databases that this lists, from any member, and syncs them.
//! 3. The apply thread moves the file into place, which advances the applied index.
//!
//! A crash before the last step leaves the old system database, so a node never claims a log index
//! whose commits it does not have on disk. [`receiver`] has the first two steps, and [`images`] is
//! the member's side of the first. `install_snapshot.rs` has the reasons for a transfer.

pub(super) mod data;
pub(super) mod databases;
pub(super) mod images;
mod pace;
mod partial_image;
pub(super) mod progress;
pub(super) mod receiver;
pub(super) mod retention;
pub(super) mod source;
#[cfg(test)]
mod tests;
