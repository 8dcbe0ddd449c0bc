//! SQL scripts, such as the output of the `sqlite3` shell's `.dump`.
//!
//! [`statements`] splits the text, [`virtual_tables`] and [`temporary`] rewrite statements that
//! cannot be replicated, [`load`] groups them into transactions, and [`run`] executes those.

mod load;
mod run;
mod statements;
mod temporary;
mod virtual_tables;

pub use run::ScriptSummary;
pub(crate) use run::run_script;
pub(crate) use statements::unreadable;
