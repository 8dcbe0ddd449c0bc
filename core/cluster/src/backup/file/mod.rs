//! Backup files on the local disk: atomic creation and gzip compression.

pub mod gzip;
pub mod target;

pub use gzip::{AutoDecompress, with_decompressed};
pub use target::{Target, ThrottledFile};
