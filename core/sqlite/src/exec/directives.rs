//! [`Directive`]: session state that is sent as pseudo-pragmas before a command's statements. Each
//! holds for that one command, on every node.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use rusqlite::{Connection, ffi};

use crate::runtime::internal;
use crate::state::active_settings::ActiveSettings;

/// Disables foreign key checks and actions for the rest of the command.
///
/// SQLite's own PRAGMA has no effect within a transaction, and every command is applied within one.
/// Sessions use [`Statement::settings`] instead, which takes precedence, once all members support it.
pub const FOREIGN_KEYS_OFF: &str = "PRAGMA quorumlite_command_foreign_keys = OFF";
/// Enforces foreign keys in the command even if the replicated setting is off.
pub const FOREIGN_KEYS_ON: &str = "PRAGMA quorumlite_command_foreign_keys = ON";

/// Like `PRAGMA defer_foreign_keys`, for the whole command.
pub const DEFER_FOREIGN_KEYS: &str = "PRAGMA quorumlite_command_defer_foreign_keys = ON";

const LAST_INSERT_ROWID: &str = "PRAGMA quorumlite_command_last_insert_rowid = ";

/// The directive that makes `last_insert_rowid()` return `rowid` until the next insert.
pub fn last_insert_rowid_directive(rowid: i64) -> String {
    format!("{LAST_INSERT_ROWID}{rowid}")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Directive {
    ForeignKeys(bool),
    DeferForeignKeys,
    LastInsertRowid(i64),
}

/// Parses `statement` as a directive.
pub(crate) fn directive(statement: &Statement) -> Option<Directive> {
    let sql = &*statement.sql;
    if !statement.params.is_empty() || !sql.starts_with("PRAGMA quorumlite_command_") {
        return None;
    }
    match sql {
        FOREIGN_KEYS_OFF => Some(Directive::ForeignKeys(false)),
        FOREIGN_KEYS_ON => Some(Directive::ForeignKeys(true)),
        DEFER_FOREIGN_KEYS => Some(Directive::DeferForeignKeys),
        _ => sql.strip_prefix(LAST_INSERT_ROWID)?.parse().ok().map(Directive::LastInsertRowid),
    }
}

/// Whether `statement` only passes session state to its command.
pub fn is_directive(statement: &Statement) -> bool {
    directive(statement).is_some()
}

/// Adds the number of statement `at` to `error`, not counting directives.
pub(crate) fn located(statements: &[Statement], at: usize, error: Error) -> Error {
    let own =
        |statements: &[Statement]| statements.iter().filter(|s| directive(s).is_none()).count();
    if own(statements) > 1 {
        return error.context(format_args!("statement {}", own(&statements[..=at])));
    }
    error
}

/// Splits the error of a batch into the one-based number of the failed statement and the remaining
/// message.
pub fn location(error: &Error) -> Option<(usize, &str)> {
    let (number, message) = error.message().strip_prefix("statement ")?.split_once(": ")?;
    Some((number.parse().ok()?, message))
}

impl Directive {
    /// Whether compiled statements stay valid when the directive is applied.
    pub(crate) fn keeps_programs(self) -> bool {
        self != Directive::DeferForeignKeys
    }

    /// Applies the directive until the command ends.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn apply(self, conn: &Connection) -> Result<()> {
        match self {
            Directive::ForeignKeys(on) => {
                ActiveSettings::of(conn).map(|active| active.set_command_foreign_keys(Some(on)))
            }
            Directive::DeferForeignKeys => internal::batch(conn, "PRAGMA defer_foreign_keys = ON"),
            Directive::LastInsertRowid(rowid) => {
                // SAFETY: the handle is open.
                unsafe { ffi::sqlite3_set_last_insert_rowid(conn.handle(), rowid) };
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_directives_are_recognized() {
        let of = |sql: &str| directive(&sql.into());
        assert_eq!(of(FOREIGN_KEYS_OFF), Some(Directive::ForeignKeys(false)));
        assert_eq!(of(&last_insert_rowid_directive(-7)), Some(Directive::LastInsertRowid(-7)));
        for sql in [
            "PRAGMA quorumlite_foreign_keys = ON",
            "PRAGMA quorumlite_command_last_insert_rowid = x",
            "PRAGMA quorumlite_write_steps",
            "PRAGMA foreign_keys = OFF",
            "",
        ] {
            assert_eq!(of(sql), None, "{sql}");
        }
    }
}
