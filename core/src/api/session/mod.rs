//! Sessions: SQLite connections of their own, for drivers and tools.

mod handle;
mod options;
pub(crate) mod statements;

pub use handle::Session;
pub use options::SessionOptions;
