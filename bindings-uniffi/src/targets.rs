//! The objects that SQL calls address. Kotlin and Swift hold keys that are never reused, instead of
//! pointers, so a call that races with a close fails with `Closed`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::RwLock;
use quorumlite::{Error, Result};
use quorumlite_ffi::SqlHandle;

static TARGETS: RwLock<BTreeMap<u64, Arc<Target>>> = RwLock::new(BTreeMap::new());
static NEXT_KEY: AtomicU64 = AtomicU64::new(1);

pub(crate) struct Target {
    pub(crate) sql: SqlHandle,
    /// The handle of a database, which its streams keep open. It owns this target's registration.
    pub(crate) node: Option<Weak<dyn Send + Sync>>,
}

impl From<SqlHandle> for Target {
    fn from(sql: SqlHandle) -> Target {
        Target { sql, node: None }
    }
}

impl Target {
    pub(crate) fn find(key: u64) -> Result<Arc<Target>> {
        TARGETS.read().get(&key).cloned().ok_or_else(Error::closed)
    }
}

/// Makes a target addressable from the first call of [`Registration::key`] until it is dropped.
#[derive(Default)]
pub(crate) struct Registration(OnceLock<u64>);

impl Registration {
    pub(crate) fn key(&self, target: Target) -> u64 {
        *self.0.get_or_init(|| {
            let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
            TARGETS.write().insert(key, Arc::new(target));
            key
        })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // The target is dropped after the lock is released.
        let _target = self.0.get().and_then(|key| TARGETS.write().remove(key));
    }
}
