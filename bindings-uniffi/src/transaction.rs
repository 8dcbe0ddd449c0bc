//! The start of the core's transactions. Each language has its own loop that retries the callback.
//!
//! An attempt is only a key, which that loop releases. A UniFFI object costs the JVM more than a
//! short transaction does, and lives until it is collected.

use std::sync::Arc;

use quorumlite::{Attempts, Transaction};
use quorumlite_ffi::SqlHandle;

use crate::error::NativeError;
use crate::generated::TransactionOptions;
use crate::node::NativeNode;
use crate::operation::Result;
use crate::targets::{Object, Registration, Target};

/// Begins the first attempt of a transaction, and returns its key.
pub(crate) fn begin(target: &Target, options: TransactionOptions) -> Result<u64> {
    let SqlHandle::Database(database) = target.sql()? else {
        return Err(NativeError::invalid_request());
    };
    begin_attempt(target, Arc::new(database.attempts(options.try_into()?)))
}

/// Begins the attempt after `last`, and returns its key.
pub(crate) fn begin_again(last: &Target) -> Result<u64> {
    begin_attempt(last, last.attempts()?.clone())
}

fn begin_attempt(origin: &Target, attempts: Arc<Attempts>) -> Result<u64> {
    let object = Object::Attempt(SqlHandle::Transaction(attempts.begin()?), attempts);
    Ok(Arc::new(Target { object, node: origin.node.clone() }).register())
}

/// The native handle of a migration's transaction, which the core begins and ends.
#[derive(uniffi::Object)]
pub struct NativeTransaction {
    tx: Transaction,
    registration: Registration,
}

impl NativeTransaction {
    pub(crate) fn new(tx: Transaction) -> Arc<Self> {
        Arc::new(NativeTransaction { tx, registration: Registration::default() })
    }
}

#[uniffi::export]
impl NativeTransaction {
    /// The name of its database.
    pub fn database(&self) -> String {
        self.tx.database().to_owned()
    }

    /// The key for SQL calls.
    pub fn sql_key(&self) -> u64 {
        self.registration.key(SqlHandle::Transaction(self.tx.clone()).into())
    }
}

#[uniffi::export]
impl NativeNode {
    /// Fails if a write would wait for `enclosing`, the key of a transaction of the caller.
    pub fn check_write_within(&self, enclosing: u64) -> Result<()> {
        let Ok(target) = Target::find(enclosing) else { return Ok(()) };
        Ok(self.node.check_write_within(target.transaction()?)?)
    }
}
