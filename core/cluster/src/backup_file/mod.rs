//! Backup files on the local disk: atomic creation and gzip compression.

pub mod gzip;
pub mod target;

pub use gzip::{Unpacked, with_unpacked};
pub use target::{SparingFile, Target};
