//! What every statement runs within: its context, step budget, memory limit, deadline and
//! callbacks, and the conversion of SQLite errors.

pub(crate) mod accounts;
pub(crate) mod active_read;
mod allocation_policy;
pub(crate) mod allocator;
pub(crate) mod budget;
pub(crate) mod callback_hooks;
pub(crate) mod callback_registry;
pub mod callbacks;
pub(crate) mod command_context;
pub(crate) mod context;
pub(crate) mod error;
#[cfg(unix)]
pub(crate) mod fork;
pub(crate) mod generator;
pub(crate) mod health;
pub(crate) mod hidden_failures;
pub(crate) mod internal;
pub(crate) mod limits;
pub(crate) mod memory;
#[cfg(unix)]
mod spare_stack;
pub(crate) mod stack;
