//! Everything that is derived from SQL text without compiling it, built on one tokenizer.

mod classify;
mod iterdump;
mod pragma;
mod script;
mod split;

pub use classify::*;
pub use pragma::*;
pub use quorumlite_base::sql::*;
pub use script::*;
pub use split::*;
