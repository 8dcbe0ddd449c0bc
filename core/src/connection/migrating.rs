//! How the statements of a migration differ from those of another transaction, whether they come
//! from a SQL text or from a function.
//!
//! Its PRAGMAs take effect, although it is one transaction on a shared connection. And DROP TABLE
//! runs no `ON DELETE` action, because it may be a step of a rebuild. If it is not, and the children
//! are left, the check at the migration's end refuses that.

use quorumlite_base::error::Result;
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{
    Limits, after_blanks, dropped_table, refilled_table, setting_of, split_first,
};

use super::state::{State, Unchecked};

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

    /// The settings with which to run `statement`, or `None` if it was one, which is then in force.
    pub(super) fn adapt_to_migration(
        &mut self,
        statement: &Statement,
        limits: &Limits,
    ) -> Result<Option<ConnectionSettings>> {
        if self.migration().is_none() {
            return Ok(Some(statement.settings));
        }
        let mut adapted = statement.settings;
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
        {
            let children = self.connection()?.dependent_children(&table, limits)?;
            if let Some(migration) = self.migration() {
                let actions = children.into_iter().map(|child| (table.clone(), child));
                migration.skipped_actions.extend(actions);
                migration.dropped_parents.push(table);
            }
            adapted = adapted.with(ConnectionSetting::ForeignKeys, false);
        }
        if let Some(table) = refilled_table(&statement.sql)
            && let Some(migration) = self.migration()
        {
            migration.skipped_actions.retain(|(parent, _)| !parent.eq_ignore_ascii_case(&table));
        }
        Ok(Some(adapted))
    }

    fn configure_migration(&mut self, settings: ConnectionSettings) -> Result<()> {
        let is_default = are_keys_off(self.node.sql().settings);
        if let Some(migration) = self.migration() {
            migration.were_keys_off |= are_keys_off(settings) && !is_default;
        }
        self.connection()?.configure(settings)
    }

    pub(super) fn migration(&mut self) -> Option<&mut Unchecked> {
        self.open.as_mut()?.migration.as_mut()
    }
}

fn are_keys_off(settings: ConnectionSettings) -> bool {
    settings.get(ConnectionSetting::ForeignKeys) == Some(false)
}
