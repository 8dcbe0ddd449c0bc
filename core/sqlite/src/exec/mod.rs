//! Executes one statement: opens connections, then checks, compiles, binds and steps.

pub(crate) mod alter;
pub(crate) mod bind;
pub(crate) mod compile;
pub(crate) mod connection;
pub(crate) mod cursor;
pub(crate) mod describe;
pub(crate) mod diagnostics;
pub(crate) mod directives;
pub(crate) mod execute;
pub(crate) mod extensions;
pub(crate) mod feed_pragmas;
pub mod fence;
pub(crate) mod foreign_keys;
pub mod leases;
pub(crate) mod maintenance;
pub(crate) mod packed;
pub(crate) mod plain_dml;
pub(crate) mod precheck;
pub(crate) mod preflight;
pub(crate) mod program;
pub(crate) mod recorded_calls;
pub(crate) mod rowids;
pub(crate) mod stale_caches;
pub(crate) mod text_checks;
pub mod tokens;
pub(crate) mod with_callbacks;
