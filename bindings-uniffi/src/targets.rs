//! The objects that SQL calls address. Kotlin and Swift hold keys that are never reused, instead of
//! pointers, so a call that races with a close fails with an error.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::RwLock;
use quorumlite::{Attempts, Error, ErrorCode, RowStream, Transaction, Watch};
use quorumlite_ffi::SqlHandle;

use crate::error::NativeError;
use crate::operation::Result;

static TARGETS: RwLock<BTreeMap<u64, Arc<Target>>> = RwLock::new(BTreeMap::new());
/// A key is twice this number, plus 1 for a transaction.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);

pub(crate) enum Object {
    Sql(SqlHandle),
    /// A transaction, and what retries it.
    Attempt(SqlHandle, Arc<Attempts>),
    Query(RowStream),
    Watch(Watch),
}

pub(crate) struct Target {
    pub(crate) object: Object,
    /// The handle of the database, which streams and waiting calls keep open.
    pub(crate) node: Option<Weak<dyn Send + Sync>>,
}

impl From<SqlHandle> for Target {
    fn from(sql: SqlHandle) -> Target {
        Target { object: Object::Sql(sql), node: None }
    }
}

impl Target {
    /// Makes it addressable until [`Target::release`], and returns its key.
    pub(crate) fn register(self: Arc<Self>) -> u64 {
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let key = 2 * number + u64::from(matches!(self.object, Object::Attempt(..)));
        TARGETS.write().insert(key, self);
        key
    }

    /// The caller drops the target, after the lock is released.
    pub(crate) fn release(key: u64) -> Option<Arc<Target>> {
        TARGETS.write().remove(&key)
    }

    pub(crate) fn find(key: u64) -> Result<Arc<Target>> {
        let target = TARGETS.read().get(&key).cloned();
        target.ok_or_else(|| released(key).into())
    }

    pub(crate) fn sql(&self) -> Result<&SqlHandle> {
        match &self.object {
            Object::Sql(sql) | Object::Attempt(sql, _) => Ok(sql),
            _ => Err(NativeError::invalid_request()),
        }
    }

    pub(crate) fn transaction(&self) -> Result<&Transaction> {
        match self.sql()? {
            SqlHandle::Transaction(transaction) => Ok(transaction),
            _ => Err(NativeError::invalid_request()),
        }
    }

    pub(crate) fn attempts(&self) -> Result<&Arc<Attempts>> {
        match &self.object {
            Object::Attempt(_, attempts) => Ok(attempts),
            _ => Err(NativeError::invalid_request()),
        }
    }

    /// The node stays open for as long as the result lives.
    pub(crate) fn keep_node_open(&self) -> Option<Arc<dyn Send + Sync>> {
        self.node.as_ref().and_then(Weak::upgrade)
    }
}

fn released(key: u64) -> Error {
    if key.is_multiple_of(2) {
        return Error::closed();
    }
    let message = "the transaction was already committed or rolled back: begin another one";
    Error::new(ErrorCode::ConfigTransactionOver, message)
}

/// Makes a target addressable from the first call of [`Registration::key`] until it is dropped.
#[derive(Default)]
pub(crate) struct Registration(OnceLock<u64>);

impl Registration {
    pub(crate) fn key(&self, target: Target) -> u64 {
        self.key_of_shared(Arc::new(target))
    }

    pub(crate) fn key_of_shared(&self, target: Arc<Target>) -> u64 {
        *self.0.get_or_init(|| target.register())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some(key) = self.0.get() {
            Target::release(*key);
        }
    }
}
