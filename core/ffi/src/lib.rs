//! What the bindings share. A binding converts values, maps errors and adds its language's idiom.

pub mod migrations;
pub mod times;

pub use quorumlite::host::block_on;
// The core has these, because its own API for Rust is built on them too.
pub use quorumlite::testing::SharedCluster;
pub use quorumlite::{Executed, SqlHandle};
