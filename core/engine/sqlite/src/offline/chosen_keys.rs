//! Finds out whether a write lets SQLite choose an INTEGER PRIMARY KEY.
//!
//! That depends on values, since a NULL from a parameter or a query does it too. SQLite shows it
//! only to a BEFORE INSERT trigger, for which the key is then -1. Such a trigger evaluates the key
//! twice, which would change the write's random numbers. So it watches a rehearsal that is rolled
//! back, and only a write that inserts into such a table needs one.

use std::collections::BTreeSet;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_vfs::with_recorded;

use super::rules::{Inserts, append_only};
use crate::authorizer::APPEND_ONLY_TABLE;
use crate::batch::Request;
use crate::connection::{Connection, Limits};
use crate::error::locate;
use crate::policy::Scope;
use crate::sql::{Verb, is_definition, quote};

/// Precedes the table in the name of each trigger, which is also the message of its error.
const TRIGGER: &str = "quorumlite_chosen_key ";

impl Connection {
    /// Checks a new write of a device, and leaves no transaction open. Returns the positions of the
    /// statements that append to an append-only table.
    ///
    /// # Errors
    /// `FORBIDDEN_OFFLINE_KEY`, `FORBIDDEN_APPEND_ONLY`, `TIMEOUT`; a failure of this node. Other
    /// mistakes show when the write runs.
    pub fn check_offline_write(
        &mut self,
        request: &Request<'_>,
        cancel: &Cancel,
    ) -> Result<Vec<usize>> {
        let limits = Limits::new(request.deadline, cancel);
        let scope = if request.steps.is_empty() { Scope::Batch } else { Scope::Replay };
        self.set_policy(scope, request.origin);
        self.run("BEGIN IMMEDIATE", &limits)?;
        let checked = self.check_statements(request, &limits);
        self.roll_back()?;
        checked
    }

    fn check_statements(&mut self, request: &Request<'_>, limits: &Limits) -> Result<Vec<usize>> {
        let statements = request.statements;
        let mut appends = Vec::new();
        let mut watched = BTreeSet::new();
        let mut inserts = Inserts::default();
        let mut rehearsed = 0;
        for (position, statement) in statements.iter().enumerate() {
            let located = |error| locate(error, position, statements.len());
            // A batch often runs one statement for many rows.
            if position == 0 || statements[position - 1].sql != statement.sql {
                self.configure(statement.settings)?;
                inserts = self.inserts_of(&statement.sql, limits).map_err(located)?;
            }
            // A transaction has shown 0 to the query with which an ORM asks for the key.
            let was_hidden = !request.steps.is_empty() && Verb::of(&statement.sql) == Verb::Read;
            if inserts.reads_last_rowid && !appends.is_empty() && !was_hidden {
                let problem = "an offline write cannot use last_insert_rowid() after an insert \
                               into an append-only table";
                return Err(located(append_only(problem)));
            }
            if inserts.appends {
                appends.push(position);
            }
            for (table, key) in &inserts.keyed {
                if watched.insert(table.clone()) {
                    self.watch_key(table, key, limits)?;
                }
            }
            // The later statements may need a new table in order to compile.
            if !inserts.keyed.is_empty() || is_definition(&statement.sql) {
                for earlier in rehearsed..=position {
                    self.rehearse(request, earlier, limits)?;
                }
                rehearsed = position + 1;
            }
        }
        Ok(appends)
    }

    fn watch_key(&mut self, table: &str, key: &str, limits: &Limits) -> Result<()> {
        let name = format!("{TRIGGER}{table}");
        let sql = format!(
            "CREATE TEMP TRIGGER {} BEFORE INSERT ON main.{} WHEN new.{} = -1 \
             BEGIN SELECT RAISE(ABORT, '{}'); END",
            quote(&name),
            quote(table),
            quote(key),
            name.replace('\'', "''")
        );
        self.run(&sql, limits).map(drop)
    }

    /// Runs the statement at `position`. A transaction may continue after an error, and any other
    /// write will report it.
    fn rehearse(&mut self, request: &Request<'_>, position: usize, limits: &Limits) -> Result<()> {
        let statement = &request.statements[position];
        self.configure(statement.settings)?;
        let mut execute =
            || self.execute_into(&statement.sql, &statement.params, limits, Some(&mut |_| Ok(())));
        let clock = request.deferred.and_then(|deferred| deferred.clock);
        let result = match (request.steps.get(position), clock) {
            (Some(step), _) => with_recorded(step.timestamp_us, step.seed, execute),
            (None, Some(clock)) => clock.during(position, execute),
            (None, None) => execute(),
        };
        let Err(error) = result else { return Ok(()) };
        let is_mistake = matches!(error.kind(), ErrorKind::Sql | ErrorKind::Constraint);
        let error = match error.message().strip_prefix(TRIGGER) {
            Some(table) => chosen_key(table),
            None if is_mistake && self.in_transaction() => return Ok(()),
            None => error,
        };
        Err(locate(error, position, request.statements.len()))
    }
}

fn chosen_key(table: &str) -> Error {
    let message = format!(
        "an offline write cannot let SQLite choose the INTEGER PRIMARY KEY of {table}, or use -1 \
         for it: somebody else's row may get the same number. Nothing was stored. Use keys from \
         uuid7(), or add the table to {APPEND_ONLY_TABLE} if devices never change its rows: see \
         docs/concepts/devices.md#choosing-keys"
    );
    Error::new(ErrorCode::ForbiddenOfflineKey, message)
}
