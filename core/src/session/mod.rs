//! Sessions: transaction control as SQL text, and what a connection remembers from statement to statement, for
//! tools and drivers that were written for SQLite.
//!
//! [`Session`] is the handle, [`control`] reads BEGIN and its like, [`open`] is the transaction, [`pragmas`] answers
//! what belongs to a connection, and [`counters`] knows `last_insert_rowid()` and `changes()`. [`temporary`] has the
//! tables that are its own. What any other statement does is up to [`Node`](crate::Node) and [`Transaction`](crate::Transaction).

mod authorize;
mod control;
mod counters;
mod description_cache;
mod handle;
mod limited;
mod open;
mod options;
mod pragmas;
mod temporary;
mod temporary_calls;

pub(crate) use control::{Control, control};
pub use handle::Session;
pub(crate) use open::{REFERRING, too_late};
pub use options::SessionOptions;
pub(crate) use pragmas::{Answer, CONTENT_FOREIGN_KEYS, OWN, Settings, pragma};
pub use quorumlite_sqlite::first_row_only;
pub(crate) use quorumlite_sqlite::{Verb, dropped_table};
