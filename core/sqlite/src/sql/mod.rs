//! Everything that is derived from SQL text without compiling it, built on one tokenizer.

mod classify;
mod iterdump;
mod names;
mod script;
mod split;
mod tokenizer;

pub use classify::*;
pub use names::*;
pub use script::*;
pub use split::*;
pub use tokenizer::*;
