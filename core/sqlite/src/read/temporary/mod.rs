//! A session's temporary tables, views and indexes, which are not replicated.
//!
//! They live in the `temp` database of the session's own connection ([`tables`]). For each call,
//! that connection reads a snapshot through the overlay VFS, so it holds nothing between calls.
//!
//! [`names`] decides which statements run there, [`reads`] finds the replicated tables they use,
//! and [`image`] copies the temporary database for rollback and while the connection is closed.

pub(crate) mod image;
pub(crate) mod names;
pub(crate) mod reads;
pub(crate) mod tables;
