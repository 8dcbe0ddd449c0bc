//! SQL functions: additions to SQLite's set, and replacements for built-in functions that are not
//! deterministic or whose cost the budget cannot see.

mod aggregates;
pub(crate) mod bm25;
pub(crate) mod calls;
pub(crate) mod count;
pub(crate) mod counters;
pub(crate) mod django;
pub(crate) mod excerpts;
#[cfg(debug_assertions)]
pub(crate) mod fault;
pub(crate) mod full_text;
pub(crate) mod json_patch;
pub(crate) mod math;
pub(crate) mod nested;
pub(crate) mod patterns;
pub(crate) mod percentile;
mod random;
mod raw_call;
pub(crate) mod regexp;
pub(crate) mod strings;
pub(crate) mod substring;
pub(crate) mod temporal;
pub(crate) mod texts;
pub(crate) mod user_defined;
pub(crate) mod variance;
pub(crate) mod vectors;
pub(crate) mod zones;

pub(crate) use random::install_seeded_random;
use rusqlite::Connection;

/// Registers the functions that every connection has.
pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    install_first_version(conn)?;
    percentile::install(conn)?;
    vectors::install(conn)
}

/// Registers the functions of the first feature version, which all members must share.
pub(crate) fn install_first_version(conn: &Connection) -> quorumlite_base::error::Result<()> {
    random::install(conn)?;
    strings::install(conn)?;
    json_patch::install(conn)?;
    regexp::install(conn)?;
    texts::install(conn)?;
    aggregates::install(conn)?;
    variance::install(conn)?;
    django::install(conn)?;
    math::install(conn)
}
