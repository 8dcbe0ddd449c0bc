//! The **system database**: all replicated state but the pages of the application's databases. It
//! has the position in the log, the catalog of those databases, request IDs, idempotency keys,
//! outboxes, locks, tokens and feeds. Only typed log entries change it, and it runs no SQL of the
//! application.
//!
//! ```text
//! entry ─> Writer ─> state in memory ─> changed rows ─ flush ─> an SQLite file with page checksums
//! ```
//!
//! Applying an entry writes nothing to disk. A flush stores the changed rows and the position in
//! one transaction, and the log replays what came after the last one. The file is therefore a
//! consistent [`Image`] between two flushes.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(
    missing_docs,
    clippy::len_without_is_empty,
    reason = "only what `quorumlite` re-exports is public API"
)]

mod check;
mod database;
pub mod entry_body;
mod feature_versions;
pub mod feeds;
mod health;
mod image;
mod key_quota;
mod lookup;
mod outcome;
pub mod proto;
mod space;
mod state;
mod storage;
#[cfg(test)]
mod tests;
pub mod values;
mod view;
mod writer;

pub use check::{catalog_of, check_database, verify_image};
pub use database::Database;
pub use feature_versions::{
    COMMON_FEATURE_VERSION, CONFLICTS_FEATURE_VERSION, FIRST_FEATURE_VERSION, FeatureVersions,
    LOSSY_FEEDS_FEATURE_VERSION, SIGHTINGS_FEATURE_VERSION, TOKEN_RIGHTS_FEATURE_VERSION,
};
pub use health::{Condition, Health};
pub use image::Image;
pub use lookup::{Lookup, Lookups};
pub use outcome::{CommandResult, result_dropped, stored_error};
pub use proto::command::Action;
pub use space::{Usage, no_space};
pub use state::applied::{Applied, Position};
pub use state::catalog::Catalog;
pub use state::keys::Key;
pub use state::leases::Fence;
pub use state::outboxes::{EPOCH_LEN, changed_keys, outbox_result};
pub use state::{leases, sightings, tokens};
pub use storage::errors::is_disk_full;
pub use writer::{Entry, EntryKind, Writer};
