//! [`Temporary`]: the temporary tables, views and indexes of a session.

use std::sync::Arc;

use quorumlite_sqlite::{Scope, TemporaryTables};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// See the module's documentation. Nothing until the first one is made, and again once the last one is gone.
#[derive(Default)]
pub(super) struct Temporary(pub(super) Option<(Arc<TemporaryTables>, Arc<Mutex<()>>)>);

/// The tables while a thread works on them, which may go on for a moment after its caller has given up.
pub(super) struct InUse {
    pub(super) tables: Arc<TemporaryTables>,
    _alone: OwnedMutexGuard<()>,
}

impl Temporary {
    /// To be called before all else in a turn: waits for what was given up, and takes back what a transaction has done that
    /// is over without a commit.
    pub(super) async fn settle(&mut self, in_transaction: bool) {
        let Some((tables, in_use)) = &self.0 else { return };
        drop(in_use.lock().await);
        if !in_transaction {
            tables.undo(0);
        }
        if tables.is_empty() {
            self.0 = None;
        }
    }

    pub(super) fn scope(&self, sql: &str) -> Scope {
        self.0.as_ref().map_or_else(|| Scope::of_first(sql), |(tables, _)| tables.scope(sql))
    }

    /// Whether `sql` is about something temporary.
    pub(super) fn concerns(&self, sql: &str) -> bool {
        self.scope(sql) != Scope::Replicated
    }

    /// Whether it is sure, without [`Temporary::settle`], that a read outside of a transaction is not.
    pub(super) fn is_apart_from(&self, sql: &str) -> bool {
        self.0.as_ref().is_none_or(|(tables, in_use)| {
            in_use.try_lock().is_ok() && !tables.has_changes() && !self.concerns(sql)
        })
    }

    /// False where it is sure that there is nothing.
    pub(super) fn may_exist(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|(tables, in_use)| in_use.try_lock().is_err() || !tables.is_empty())
    }

    pub(super) async fn take(&mut self) -> InUse {
        let (tables, in_use) = self.0.get_or_insert_default();
        InUse { tables: tables.clone(), _alone: in_use.clone().lock_owned().await }
    }
}
