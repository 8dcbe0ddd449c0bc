//! [`Temporary`]: the temporary tables, views and indexes of a session.

use std::sync::Arc;

use quorumlite_sqlite::{Scope, TemporaryTables};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// `None` while the session has no temporary objects.
#[derive(Default)]
pub(super) struct Temporary(pub(super) Option<(Arc<TemporaryTables>, Arc<Mutex<()>>)>);

/// Exclusive access to the tables for a thread, which may briefly outlive a cancelled call.
pub(super) struct InUse {
    pub(super) tables: Arc<TemporaryTables>,
    _guard: OwnedMutexGuard<()>,
}

impl Temporary {
    /// Call this first after locking the session. It waits for cancelled work, and rolls back the
    /// changes of a transaction that ended without a commit.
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
        self.0.as_ref().map_or_else(|| Scope::without_objects(sql), |(tables, _)| tables.scope(sql))
    }

    /// Whether `sql` uses a temporary object.
    pub(super) fn is_used_by(&self, sql: &str) -> bool {
        self.scope(sql) != Scope::Replicated
    }

    /// Whether an autocommit read certainly uses none, without calling [`Temporary::settle`].
    pub(super) fn is_unused_by(&self, sql: &str) -> bool {
        self.0.as_ref().is_none_or(|(tables, in_use)| {
            in_use.try_lock().is_ok() && !tables.has_changes() && !self.is_used_by(sql)
        })
    }

    /// False only if there are certainly no temporary objects.
    pub(super) fn may_exist(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|(tables, in_use)| in_use.try_lock().is_err() || !tables.is_empty())
    }

    pub(super) async fn take(&mut self) -> InUse {
        let (tables, in_use) = self.0.get_or_insert_default();
        InUse { tables: tables.clone(), _guard: in_use.clone().lock_owned().await }
    }
}
