//! Collects [`Observations`] from authorizer calls.

use rusqlite::ffi;

use crate::policy::pragmas;
use crate::policy::request::Request;
use crate::runtime::budget;
use crate::runtime::context::Observations;
use crate::sql::is_one_of;

/// What it costs to ask for the columns, keys or indexes of a table, in steps: SQLite compiles a statement for it.
const ASKED: u64 = 250;
/// The cost in steps of each byte of a stored name.
const KEPT: u64 = 4;

impl Observations {
    pub(crate) fn note(&mut self, request: &Request<'_>) {
        match request.code {
            ffi::SQLITE_CREATE_TABLE => {
                self.created.get_or_insert_with(|| request.first.to_string());
            }
            ffi::SQLITE_SELECT => self.selects = true,
            ffi::SQLITE_READ
                if request
                    .second
                    .as_ref()
                    .is_some_and(|c| c.eq_ignore_ascii_case(&request.first)) =>
            {
                self.named_like_tables.insert(request.first.to_string());
            }
            ffi::SQLITE_PRAGMA if pragmas::is_of_schema(&request.first) => {
                // If this exhausts the budget, the progress handler stops the statement.
                budget::charge(ASKED);
                // There is nothing in `temp`, whatever it is asked for.
                if is_one_of(&request.first, pragmas::COLUMN_PRAGMAS)
                    && request.database.as_deref() != Some("temp")
                    && let Some(name) = request.second.as_deref().map(str::to_ascii_lowercase)
                    && !self.asked.contains(&name)
                {
                    budget::charge(name.len() as u64 * KEPT);
                    self.asked.insert(name);
                }
            }
            _ => {}
        }
    }
}
