//! Converts a session's options, counters and statement descriptions to and from protocol messages.

use quorumlite_base::error::Result;
use quorumlite_sqlite::{ChangeCounters, ColumnInfo, StatementInfo};

use super::counters::Counters;
use super::options::SessionOptions;
use crate::protocol::{Column, Description, SessionCounters, SessionStart};
use crate::transaction::TransactionOptions;

impl SessionOptions {
    pub(super) fn to_proto(&self) -> SessionStart {
        let options = self.of_transaction(self.transaction_mode).to_proto(self.after);
        SessionStart { options: Some(options), lossy_text: self.lossy_text }
    }

    pub(super) fn from_proto(start: SessionStart) -> Result<SessionOptions> {
        let message = start.options.unwrap_or_default();
        let options = TransactionOptions::from_proto(&message)?;
        Ok(SessionOptions {
            consistency: options.consistency,
            timeout: options.timeout,
            idle_timeout: options.idle_timeout,
            total_timeout: options.total_timeout,
            after: message.after,
            lossy_text: start.lossy_text,
            transaction_mode: options.mode,
            // They arrive with the session's state.
            settings: Default::default(),
        })
    }
}

impl Counters {
    /// `None` while some values are provisional.
    pub(super) fn to_proto(&self) -> Option<SessionCounters> {
        let ChangeCounters { last_insert_rowid, changes, total_changes } = self.final_values()?;
        Some(SessionCounters { last_insert_rowid, changes, total_changes })
    }

    pub(super) fn from_proto(counters: SessionCounters) -> Counters {
        let SessionCounters { last_insert_rowid, changes, total_changes } = counters;
        // Later additions must not overflow.
        let total_changes = total_changes.min(u64::MAX / 2);
        ChangeCounters { last_insert_rowid, changes, total_changes }.into()
    }
}

pub(super) fn description_to_proto(info: StatementInfo) -> Description {
    let column = |column: ColumnInfo| {
        let ColumnInfo { name, declared_type, origin, table, database } = column;
        Column { name, declared_type, origin, table, database }
    };
    Description {
        parameters: info.parameters.into_iter().map(Option::unwrap_or_default).collect(),
        columns: info.columns.into_iter().map(column).collect(),
        read_only: info.read_only,
        tail: info.tail,
    }
}

pub(super) fn description_from_proto(description: Description) -> StatementInfo {
    let parameter = |name: String| (!name.is_empty()).then_some(name);
    let column = |column: Column| {
        let Column { name, declared_type, origin, table, database } = column;
        ColumnInfo { name, declared_type, origin, table, database }
    };
    StatementInfo {
        parameters: description.parameters.into_iter().map(parameter).collect(),
        columns: description.columns.into_iter().map(column).collect(),
        read_only: description.read_only,
        tail: description.tail,
    }
}
