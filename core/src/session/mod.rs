//! Sessions: SQLite-style connections for drivers and tools.
//!
//! [`Session`] is the handle, [`control`] parses transaction control, and [`open`] is the open
//! transaction. [`pragmas`], [`counters`] and [`temporary`] hold per-connection state. Other
//! statements run as on a [`Node`](crate::Node) or in a [`Transaction`](crate::Transaction).
//!
//! All of that belongs to a [`local`] session. In a client, a [`remote`] session sends its calls to
//! the owner of the node, where a [`hosted`] session runs them on a local one.

mod authorize;
mod bulk;
mod control;
mod counters;
mod describe;
mod description_cache;
mod handle;
mod hosted;
mod limited;
mod local;
mod open;
mod options;
mod pragmas;
mod remote;
mod temporary;
mod temporary_calls;
mod transactions;
mod wire;
mod writes;

pub(crate) use control::{Control, control};
pub use handle::Session;
pub(crate) use hosted::HostedSession;
pub(crate) use open::keep_children;
pub use options::SessionOptions;
pub(crate) use pragmas::{CONTENT_FOREIGN_KEYS, PRAGMA_PREFIX, PragmaAction, Settings, pragma};
pub use quorumlite_sqlite::first_row_only;
pub(crate) use quorumlite_sqlite::{Verb, dropped_table};
