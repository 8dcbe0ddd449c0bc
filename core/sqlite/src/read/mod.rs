//! Reads: admission, the connection pool, snapshots, streams and temporary tables.

pub(crate) mod admission;
pub(crate) mod checkout;
mod dependencies;
pub(crate) mod gate;
pub(crate) mod inline;
pub(crate) mod inline_cache;
pub(crate) mod permits;
pub(crate) mod pool;
pub(crate) mod reader;
pub(crate) mod readers;
pub(crate) mod snapshot;
pub(crate) mod stream;
pub(crate) mod temporary;
pub(crate) mod temporary_call;
