//! Reading: a pool of connections that answer queries beside the writer, and who may use them when.

pub(crate) mod admission;
pub(crate) mod checkout;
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
