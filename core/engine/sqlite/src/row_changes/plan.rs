//! [`Plan`]: how a statement of a device runs, and which of its rows are watched.

use quorumlite_base::settings::ConnectionSettings;

use super::triggers::Watch;

/// What a statement is planned for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It comes from a device, but nobody asks for its rows.
    Run,
    Compare,
    Record,
}

pub(crate) struct Plan {
    pub(crate) purpose: Purpose,
    pub(crate) own_settings: ConnectionSettings,
    /// Those with which it runs.
    pub(crate) settings: ConnectionSettings,
    pub(crate) watches: Vec<Watch>,
    /// Its rows can only be counted.
    pub(crate) changes_virtual_table: bool,
    pub(crate) deletes_from_virtual_table: bool,
    /// A watch may also see the rows of a table's trigger.
    pub(crate) sees_triggers: bool,
}
