//! Keeps a device from stopping a statement between a change and its triggers.
//!
//! A transaction goes on after an error that its caller has seen too. But SQLite keeps what a
//! statement has done before `OR FAIL` or `RAISE(FAIL)`, and before some other errors. A row would
//! then stay changed although its AFTER triggers, which may forbid that, have not run.

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::connection::{Connection, Limits};
use crate::policy::Origin;
use crate::sql::{Pragma, only_statement};

/// A savepoint before a statement that is expected to fail. If that succeeds instead, its request
/// fails, which also ends the savepoint.
pub(crate) struct FailedStep {
    old_total_changes: u64,
}

impl FailedStep {
    /// Returns `None` unless `sql` comes from a device, and may fire a trigger.
    pub(crate) fn expect(
        connection: &mut Connection,
        sql: &str,
        limits: &Limits,
    ) -> Result<Option<FailedStep>> {
        let is_device = connection.hooks.policy.get().origin == Origin::Device;
        if !is_device || !may_fire_triggers(connection, sql, limits) {
            return Ok(None);
        }
        connection.run("SAVEPOINT quorumlite_step", &Limits::none())?;
        Ok(Some(FailedStep { old_total_changes: connection.sqlite.total_changes() }))
    }

    /// Undoes whatever the statement has left.
    ///
    /// # Errors
    /// `FORBIDDEN_STATEMENT` if SQLite has counted rows as changed, since the device relies on them.
    pub(crate) fn undo(self, connection: &mut Connection) -> Result<()> {
        // A statement that has not begun leaves `changes()` as it was.
        let has_run = connection.sqlite.total_changes() != self.old_total_changes;
        if has_run && connection.changes() > 0 {
            let message = "a device's transaction cannot keep the rows of a statement that has \
                           triggers and has failed with OR FAIL or RAISE(FAIL). Nothing was \
                           applied: use ABORT, or write each row with its own statement";
            return Err(Error::new(ErrorCode::ForbiddenStatement, message));
        }
        connection.run("ROLLBACK TO quorumlite_step", &Limits::none())?;
        connection.run("RELEASE quorumlite_step", &Limits::none()).map(drop)
    }
}

/// This compiles `sql` afresh, because a cached statement may be older than a trigger.
fn may_fire_triggers(connection: &mut Connection, sql: &str, limits: &Limits) -> bool {
    // Some PRAGMAs act when they are compiled.
    if Pragma::compiled_by(sql).is_some() {
        return false;
    }
    let compiled = connection.call(limits, |this| {
        this.check_schema()?;
        Ok(this.compile(only_statement(sql)?)?.access.has_accessor)
    });
    compiled.unwrap_or(true)
}
