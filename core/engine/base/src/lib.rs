//! What every Quorumlite crate uses: errors, values, status, metrics and access to the operating
//! system.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(
    missing_docs,
    clippy::new_without_default,
    clippy::len_without_is_empty,
    clippy::should_implement_trait,
    reason = "only what `quorumlite` re-exports is public API"
)]

#[cfg(not(target_pointer_width = "64"))]
compile_error!(
    "quorumlite needs a 64-bit target: it converts 64-bit sizes and offsets to usize without a \
     check, and no test runs with 32-bit pointers"
);

#[macro_use]
pub mod enum_names;
#[macro_use]
pub mod serialize;

pub mod address;
pub mod backoff;
pub mod boxed;
pub mod budget;
pub mod cancel;
pub mod changes;
mod clock;
pub mod consistency;
pub mod datetime;
mod deserialize;
pub mod env;
pub mod error;
pub mod events;
pub mod frames;
pub mod host;
pub mod logging;
pub mod metrics;
pub mod problem;
pub mod random;
pub mod read_lease;
pub mod role;
pub mod settings;
pub mod sql;
pub mod statement;
pub mod status;
pub mod sync;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod token;
pub mod value;
pub mod voter_policy;
