//! Reading: a pool of connections that answer queries beside the writer, and who may use them when.

pub(super) mod calling;
pub(super) mod catalog;
pub(super) mod counted;
pub(super) mod describe;
pub(super) mod gate;
mod lease;
pub(super) mod lossy;
mod pool;
pub(super) mod queue;
pub(super) mod quick;
pub(super) mod readers;
pub(super) mod running;
pub(super) mod snapshot;
pub(super) mod stream;
pub(super) mod temporary;
