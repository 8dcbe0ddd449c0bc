//! The public handles, with one module for each feature. Start with [`node`] and [`database`].
//!
//! A handle runs its SQL on a [`crate::connection`], and reaches its node through a
//! [`crate::backend`], so it works alike whether this process or another owns the node.

pub(crate) mod backup;
mod bulk;
pub(crate) mod database;
pub mod driver;
pub(crate) mod feed;
pub mod http;
pub(crate) mod lock;
pub(crate) mod migration;
pub(crate) mod node;
pub(crate) mod offline;
pub(crate) mod places;
pub(crate) mod replicate;
pub(crate) mod script;
mod script_keys;
pub(crate) mod session;
pub(crate) mod sql_handle;
pub(crate) mod sql_text;
pub mod testing;
pub(crate) mod transaction;
pub(crate) mod watch;
