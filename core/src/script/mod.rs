//! SQL scripts, such as the output of the `sqlite3` shell's `.dump`.
//!
//! [`statements`] splits the text, [`virtual_tables`] and [`temporary`] rewrite statements that
//! cannot be replicated, and [`load`] sends the result in as few commands as possible.

mod load;
mod statements;
mod temporary;
mod virtual_tables;

pub use load::ScriptSummary;
pub(crate) use load::run_script;
pub(crate) use statements::unreadable;
