//! What `PRAGMA quick_check` says of the pages of a database, apart from what it says of values.
//!
//! It looks at those too, and works out generated columns: what it finds there every replica has, and is no damage.
//! Pages come first, so nothing is overlooked where it fails at a value.

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use rusqlite::Connection;

use crate::exec::connection;
use crate::runtime::internal;
use crate::storage::placeholders::with_placeholders;

/// The problems of the database; none where its pages are sound.
///
/// # Errors
/// The file cannot be read.
pub fn problems(conn: &Connection) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    // It would not begin where a column calls a function that is not there.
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

/// How long the file is taken for sound where the same statement finds it damaged again.
const SOUND: Duration = Duration::from_secs(600);

/// The last statement that found the file damaged which was sound, and when that was looked at. Who sends it again and again
/// does not have the whole file read each time.
#[derive(Default)]
pub struct IntegrityCache(Option<(String, Instant)>);

impl IntegrityCache {
    /// Whether the pages are sound though `sql` has found them damaged. No transaction may be open.
    ///
    /// # Errors
    /// As [`problems`].
    pub(crate) fn is_intact(&mut self, conn: &Connection, sql: &str) -> Result<bool> {
        if self.0.as_ref().is_some_and(|(known, at)| known == sql && env::since(*at) < SOUND) {
            return Ok(true);
        }
        // Not on this connection, which would look into full-text indexes too: one of these may lag behind its texts on
        // every node.
        let path = conn.path().unwrap_or_default();
        let is_sound = problems(&connection::open_checker(Path::new(path))?)?.is_empty();
        self.0 = is_sound.then(|| (sql.to_owned(), env::now()));
        Ok(is_sound)
    }
}

fn is_about_values(problem: &str) -> bool {
    problem == "ok" || problem.contains(" value in ") || problem.starts_with("CHECK constraint")
}
