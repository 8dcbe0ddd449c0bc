//! Everything that is derived from SQL text without compiling it, built on one tokenizer.

mod classify;
mod iterdump;
mod limited_change;
mod literals;
mod pragma;
mod script;
mod split;
mod table_names;

pub use classify::*;
pub(crate) use limited_change::LimitedChange;
pub use literals::{try_with_parameters, with_parameters};
pub use pragma::*;
pub use quorumlite_base::sql::*;
pub use script::*;
pub use split::*;
pub use table_names::*;
