//! The state machine's internal tables: the applied position, replicated settings, the
//! deduplication table and idempotency keys.

pub(crate) mod active_settings;
pub(crate) mod catalog;
pub(crate) mod client;
pub(crate) mod dedup;
pub(crate) mod hashing;
pub(crate) mod keys;
pub(crate) mod meta;
pub(crate) mod outboxes;
pub(crate) mod record;
pub(crate) mod settings;
pub(crate) mod storage_pragmas;
