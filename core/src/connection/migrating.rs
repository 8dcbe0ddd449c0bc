//! How the statements of a migration differ from those of another transaction, whether they come
//! from a SQL text or from a function.
//!
//! Its PRAGMAs take effect, although it is one transaction on a shared connection. And DROP TABLE
//! runs no `ON DELETE` action, because it may be a step of a rebuild. If it is not, the children are
//! left without a parent, and the check at the migration's end refuses that.

use quorumlite_base::error::Result;
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{Limits, after_blanks, dropped_table, setting_of, split_first};

use super::state::State;

/// What a migration has done without foreign keys.
#[derive(Default)]
pub(crate) struct Unchecked {
    /// They have been turned off.
    pub(crate) were_keys_off: bool,
    /// The tables with children that it has dropped while they were on.
    pub(crate) dropped_parents: Vec<String>,
}

impl State {
    /// Makes the open transaction's next statements those of a migration that starts with
    /// `settings`.
    pub(crate) fn begin_migration(&mut self, settings: ConnectionSettings) -> Result<()> {
        if let Some(open) = &mut self.open {
            open.migration = Some(Unchecked::default());
        }
        self.configure_migration(settings)
    }

    pub(crate) fn end_migration(&mut self) -> Unchecked {
        self.open.as_mut().and_then(|open| open.migration.take()).unwrap_or_default()
    }

    /// The statement to run for `statement`, or `None` if it was a setting, which is then in force.
    pub(super) fn adapt_to_migration(
        &mut self,
        mut statement: Statement,
        limits: &Limits,
    ) -> Result<Option<Statement>> {
        if self.migration().is_none() {
            return Ok(Some(statement));
        }
        let settings = self.connection()?.settings();
        // SQLite refuses a text with further statements.
        if let Some((setting, is_on)) = setting_of(&statement.sql)
            && after_blanks(split_first(&statement.sql).1).is_empty()
        {
            self.configure_migration(settings.with(setting, is_on))?;
            return Ok(None);
        }
        if let Some(table) = dropped_table(&statement.sql)
            && !are_keys_off(settings)
            && self.connection()?.has_children(&table, limits)?
            && let Some(migration) = self.migration()
        {
            migration.dropped_parents.push(table);
            statement.settings = statement.settings.with(ConnectionSetting::ForeignKeys, false);
        }
        Ok(Some(statement))
    }

    fn configure_migration(&mut self, settings: ConnectionSettings) -> Result<()> {
        let is_default = are_keys_off(self.node.sql().settings);
        if let Some(migration) = self.migration() {
            migration.were_keys_off |= are_keys_off(settings) && !is_default;
        }
        self.connection()?.configure(settings)
    }

    fn migration(&mut self) -> Option<&mut Unchecked> {
        self.open.as_mut()?.migration.as_mut()
    }
}

fn are_keys_off(settings: ConnectionSettings) -> bool {
    settings.get(ConnectionSetting::ForeignKeys) == Some(false)
}
