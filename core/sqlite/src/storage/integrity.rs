//! Checks pages with `PRAGMA quick_check`.
//!
//! Its complaints about values are ignored, since every replica has the same values. It checks
//! pages first, so an error in a value hides nothing.

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use rusqlite::Connection;

use crate::exec::connection;
use crate::runtime::internal;
use crate::storage::placeholders::with_placeholders;
use crate::vfs::connection_locks::checksums_of;

/// The problems of the database; empty if its pages are intact.
///
/// # Errors
/// The file cannot be read.
pub(crate) fn problems(conn: &Connection) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    // The check would not compile if a column called a missing function.
    let checked = with_placeholders(conn, || {
        internal::with(conn, "PRAGMA quick_check", |statement| {
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next()? {
                problems.push(row.get(0)?);
            }
            Ok(())
        })
    });
    match checked {
        Err(e) if !matches!(e.kind(), ErrorKind::Sql | ErrorKind::Constraint) => return Err(e),
        _ => problems.retain(|problem: &String| !is_about_values(problem)),
    }
    Ok(problems)
}

/// How long a successful check is reused when the same statement reports corruption again.
const CACHE_TIME: Duration = Duration::from_secs(600);

/// The last statement that reported corruption in an intact file, so that retries do not rescan the
/// file.
#[derive(Default)]
pub(crate) struct IntegrityCache(Option<(String, Instant)>);

impl IntegrityCache {
    /// Whether the pages are intact although `sql` reported corruption. No transaction may be open.
    ///
    /// # Errors
    /// As [`problems`].
    pub(crate) fn is_intact(&mut self, conn: &Connection, sql: &str) -> Result<bool> {
        if self.0.as_ref().is_some_and(|(known, at)| known == sql && env::since(*at) < CACHE_TIME) {
            return Ok(true);
        }
        // This connection would also check full-text indexes, which may be stale on every node.
        let path = conn.path().unwrap_or_default();
        let problem = match problems(&connection::open_checker(Path::new(path))?) {
            Err(e) if e.kind() == ErrorKind::Corruption => Some(e.message().to_owned()),
            problems => problems?.into_iter().next(),
        };
        let is_intact = problem.is_none();
        if let Some((problem, checksums)) = problem.zip(checksums_of(Path::new(path))) {
            checksums.report(problem);
        }
        self.0 = is_intact.then(|| (sql.to_owned(), env::now()));
        Ok(is_intact)
    }
}

fn is_about_values(problem: &str) -> bool {
    problem == "ok" || problem.contains(" value in ") || problem.starts_with("CHECK constraint")
}
