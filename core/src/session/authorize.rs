//! Calls a session's authorizer for statements that SQLite may never see: transaction control,
//! PRAGMAs and VACUUM.

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_sqlite::Maintenance;
use quorumlite_sqlite::callbacks::{Action, Authorization, Callbacks};

use super::control::{Control, control};
use super::pragmas::pragma;

// <https://www.sqlite.org/c3ref/c_alter_table.html>
const PRAGMA: i32 = 19;
const TRANSACTION: i32 = 22;
const ATTACH: i32 = 24;
const SAVEPOINT: i32 = 32;

const SQLITE_AUTH: i32 = 23;

/// Whether `sql` is such a statement and the authorizer ignores it. `SQLITE_AUTH` if it is denied.
pub(super) async fn is_ignored(callbacks: &Callbacks, sql: &str) -> Result<bool> {
    let Some(authorize) = callbacks.0.as_ref().and_then(|all| all.authorizer.clone()) else {
        return Ok(false);
    };
    let (code, first, second) = match control(sql).transpose()? {
        Some(Control::Begin { .. }) => (TRANSACTION, "BEGIN".into(), None),
        Some(Control::Commit) => (TRANSACTION, "COMMIT".into(), None),
        Some(Control::Rollback) => (TRANSACTION, "ROLLBACK".into(), None),
        Some(Control::Savepoint(name)) => (SAVEPOINT, "BEGIN".into(), Some(name)),
        Some(Control::Release(name)) => (SAVEPOINT, "RELEASE".into(), Some(name)),
        Some(Control::RollbackTo(name)) => (SAVEPOINT, "ROLLBACK".into(), Some(name)),
        None => match pragma(sql).transpose()? {
            Some(pragma) => (PRAGMA, pragma.name, pragma.value),
            None => match Maintenance::parse(sql).transpose()? {
                // SQLite attaches the new file.
                Some(Maintenance::Vacuum) => (ATTACH, String::new(), None),
                Some(Maintenance::VacuumInto(_)) => {
                    let message = "an authorizer cannot check VACUUM INTO: use backup()";
                    return Err(Error::new(ErrorKind::Forbidden, "FORBIDDEN_VACUUM", message));
                }
                _ => return Ok(false),
            },
        },
    };
    let answer = blocking::run(move || {
        authorize(&Action { code, names: [Some(&first), second.as_deref()], ..Action::default() })
    });
    match answer.await {
        Ok(Authorization::Allow) => Ok(false),
        Ok(Authorization::Ignore) => Ok(true),
        Ok(Authorization::Deny) | Err(_) => {
            Err(Error::new(ErrorKind::Sql, "SQLITE_AUTH", "not authorized")
                .with_sqlite_code(SQLITE_AUTH))
        }
    }
}
