//! A durable map from byte strings to byte strings, in an SQLite file.

pub(crate) mod checksums;
pub(crate) mod errors;
pub(crate) mod file;
pub(crate) mod rows;
