//! Finds the mistakes in a write that a member adds to its outbox.
//!
//! A member has no view of its pending writes, because Raft applies commits without telling the
//! outbox first. So it cannot run the write, and only compiles it.

use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{Limits, Origin, Pool, Pragma, Scope, after_blanks, is_definition, locate};

/// Compiles `statements`. If a pending write `changes_schema`, only their syntax counts. Blocks.
///
/// # Errors
/// `Sql` or `Forbidden`. A database that cannot be read at the moment is no error.
pub(super) fn compile(
    pool: &Arc<Pool>,
    database: &str,
    statements: &[Statement],
    mut changes_schema: bool,
) -> Result<()> {
    let Ok(mut connection) = pool.take(database, Scope::Batch, Origin::Application) else {
        return Ok(());
    };
    for (position, statement) in statements.iter().enumerate() {
        // A PRAGMA may act when it is compiled.
        if after_blanks(&statement.sql).is_empty() || Pragma::of(&statement.sql).is_some() {
            continue;
        }
        let configured = connection.configure(statement.settings);
        if let Err(error) = configured.and_then(|()| connection.check(statement, &Limits::none())) {
            connection.discard_after(&error);
            if is_mistake(&error, changes_schema) {
                return Err(locate(error, position, statements.len()));
            }
        }
        changes_schema |= is_definition(&statement.sql);
    }
    Ok(())
}

fn is_mistake(error: &Error, schema_may_change: bool) -> bool {
    // SQLite has no code of their own for these.
    let syntax_errors = ["syntax error", "incomplete input", "unrecognized token"];
    let is_syntax_error = syntax_errors.iter().any(|text| error.message().contains(text));
    match error.kind() {
        ErrorKind::Forbidden => true,
        ErrorKind::Sql => is_syntax_error || !schema_may_change,
        _ => false,
    }
}
