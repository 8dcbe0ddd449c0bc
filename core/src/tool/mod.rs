//! The interface between the engine and `quorumlite run`, with its replication of folders.
//!
//! | Module | Decides |
//! |---|---|
//! | [`fences`] | which instance of an application may commit |
//! | [`barriers`] | which ordinary files must be replicated before a commit |
//! | [`files`] | which of the application's files are databases, and what may happen to them |
//!
//! Otherwise the tool is an application like any other. What it needs from the engine is added
//! here, so that its crates need not depend on those for pages, the VFS or the cluster. This
//! interface is not stable: the tool requires the library of its own version.

pub mod barriers;
pub mod fences;
pub mod files;
