//! Scripts: many statements in one text, such as what `.dump` of the `sqlite3` shell writes.
//!
//! [`statements`] takes the text apart as it is read, [`virtual_tables`]
//! understands how a dump makes them, [`temporary`] makes ordinary tables of temporary ones, and [`load`] sends it all in
//! commands as large as they may be.

mod load;
mod statements;
mod temporary;
mod virtual_tables;

pub use load::ScriptSummary;
pub(crate) use load::run_script;
pub(crate) use statements::unreadable;
