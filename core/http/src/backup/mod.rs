//! Handlers that download and restore backups. Files are staged on disk, not held in memory.

mod export;
mod import;

pub use export::{download, health};
pub use import::{boot, load};
