//! Collects [`Observations`] from authorizer calls.

use rusqlite::ffi;

use crate::policy::pragmas;
use crate::policy::request::Request;
use crate::runtime::budget;
use crate::runtime::context::Observations;
use crate::sql::is_one_of;

/// The steps charged for listing a table's columns, keys or indexes, which compiles a statement.
const SCHEMA_PRAGMA_STEPS: u64 = 250;
/// The cost in steps of each byte of a stored name.
const STEPS_PER_NAME_BYTE: u64 = 4;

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
            ffi::SQLITE_PRAGMA if pragmas::is_schema_pragma(&request.first) => {
                // If this exhausts the budget, the progress handler stops the statement.
                budget::charge(SCHEMA_PRAGMA_STEPS);
                // The `temp` schema is always empty.
                if is_one_of(&request.first, pragmas::COLUMN_PRAGMAS)
                    && request.database.as_deref() != Some("temp")
                    && let Some(name) = request.second.as_deref().map(str::to_ascii_lowercase)
                    && !self.inspected.contains(&name)
                {
                    budget::charge(name.len() as u64 * STEPS_PER_NAME_BYTE);
                    self.inspected.insert(name);
                }
            }
            _ => {}
        }
    }
}
