//! `last_insert_rowid()`, `changes()` and `total_changes()` for reads.
//!
//! Pooled connections never write, so the caller supplies the values as [`ChangeCounters`].

use rusqlite::Connection;

use super::calls::define_volatile;
use crate::runtime::context;
use crate::runtime::context::{ChangeCounters, Scoped};

impl ChangeCounters {
    /// Makes reads on this thread return these values until the guard is dropped.
    pub(crate) fn begin(self) -> Scoped<Option<Self>> {
        context::scoped(|c| &c.counters, Some(self))
    }
}

/// Registers the functions on a read connection.
pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define_volatile(conn, "last_insert_rowid", || Ok(current().last_insert_rowid))?;
    define_volatile(conn, "changes", || Ok(current().changes.cast_signed()))?;
    define_volatile(conn, "total_changes", || Ok(current().total_changes.cast_signed()))
}

fn current() -> ChangeCounters {
    context::with(|c| c.counters.get()).unwrap_or_default()
}
