//! SQL scripts that run as replicated statements.
//!
//! [`mod@classify`] detects the dumps that cannot, [`temporary`] rewrites temporary tables, [`load`]
//! groups statements into transactions, and [`run`] executes those.

mod classify;
mod load;
mod run;
mod temporary;

pub(crate) use classify::{ScriptKind, classify};
pub use run::ScriptSummary;
pub(crate) use run::{run_read, run_script};
