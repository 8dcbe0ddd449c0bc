//! The loadable SQLite extension `quorumlite`: the VFS without a node
//! (`docs/reference/applications.md`).
//!
//! `quorumlite-vfs` exports the entry point that SQLite calls. This crate adds those for the
//! programs in which `quorumlite run` cannot call `load_extension`, so that one small library
//! serves them all.

mod jvm;
mod node;
#[cfg(target_os = "linux")]
mod preload;
#[cfg(target_os = "linux")]
mod syncs;
