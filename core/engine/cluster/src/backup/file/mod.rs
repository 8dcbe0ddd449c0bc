//! Backup files on the local disk: atomic creation, gzip compression and encryption.

mod encryption;
pub mod gzip;
pub mod target;

pub use encryption::{encrypt_file, with_decrypted};
pub use gzip::{AutoDecompress, with_decompressed};
pub use target::{Target, ThrottledFile};
