//! Finds the [`Dependencies`] of statements on a pooled connection, without running them.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::read::readers::{Readers, interrupted};
use crate::runtime::internal::reload_schema;
use crate::speculative::dependency::{Dependencies, of_query, of_write};
use crate::state::active_settings::ActiveSettings;

impl Readers {
    /// What the query `sql` reads.
    ///
    /// # Errors
    /// As [`Readers::read`], except for the statement's own errors.
    pub fn query_dependencies(
        &self,
        sql: &str,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<Dependencies> {
        self.with_current_schema(deadline, cancel, |conn| of_query(conn, sql))
    }

    /// Each of `texts`, with what applying it may change.
    ///
    /// # Errors
    /// As [`Readers::query_dependencies`].
    pub fn write_dependencies(
        &self,
        texts: &[Arc<str>],
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<Vec<(Arc<str>, Dependencies)>> {
        self.with_current_schema(deadline, cancel, |conn| {
            texts.iter().map(|sql| Ok((sql.clone(), of_write(conn, sql)?))).collect()
        })
    }

    fn with_current_schema<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&Connection) -> Result<T>,
    ) -> Result<T> {
        self.with_connection(deadline, cancel, |conn| {
            ActiveSettings::configure_for_dependencies(conn)?;
            reload_schema(conn).and_then(|()| work(conn))
        })
        .map_err(|e| if e.code() == "SQLITE_INTERRUPT" { interrupted() } else { e })
    }
}
