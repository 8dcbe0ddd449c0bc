//! What the bindings share. A binding converts values, maps errors and adds its language's idiom.

pub use quorumlite::host::block_on;
pub use quorumlite::{Executed, SqlHandle};
