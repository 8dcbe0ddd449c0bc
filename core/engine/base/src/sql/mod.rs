//! The tokens and names of SQL text.

mod names;
mod tokenizer;

pub use names::*;
pub use tokenizer::*;
