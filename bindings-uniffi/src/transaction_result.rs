//! [`Written`]: the result of a statement in a database, transaction or session.

use std::sync::Arc;

use quorumlite::TransactionResult;
use quorumlite_ffi::Executed;

use crate::value::ExecuteResult;

/// The result of a statement that may write.
#[derive(uniffi::Record)]
pub struct Written {
    /// Its `index` is 0 in a transaction or session.
    pub result: ExecuteResult,
    /// Replaces the counters and the outbox ID of `result` in an optimistic transaction.
    pub provisional: Option<Arc<NativeTransactionResult>>,
}

impl From<Executed> for Written {
    fn from(executed: Executed) -> Written {
        let mut own = match executed {
            Executed::Committed(result) => {
                return Written { result: result.into(), provisional: None };
            }
            Executed::InTransaction(own) => own,
        };
        // Reading a provisional counter could cause a conflict.
        let is_settled = own.is_settled();
        let result = ExecuteResult {
            rows_affected: if is_settled { own.rows_affected() } else { 0 },
            last_insert_rowid: if is_settled { own.last_insert_rowid() } else { 0 },
            index: 0,
            rows: own.take_rows().into(),
            outbox_id: own.outbox_id(),
        };
        let provisional = (!is_settled).then(|| Arc::new(NativeTransactionResult { result: own }));
        Written { result, provisional }
    }
}

/// The counters of a write in an optimistic transaction. Each that is read must be the same at
/// commit.
#[derive(uniffi::Object)]
pub struct NativeTransactionResult {
    result: TransactionResult,
}

#[uniffi::export]
impl NativeTransactionResult {
    /// Rows that the statement itself inserted, updated or deleted.
    pub fn rows_affected(&self) -> u64 {
        self.result.rows_affected()
    }

    /// The rowid of the last row that the statement inserted, or 0.
    pub fn last_insert_rowid(&self) -> i64 {
        self.result.last_insert_rowid()
    }

    /// The ID of its transaction in the outbox, once that is committed there.
    pub fn outbox_id(&self) -> Option<u64> {
        self.result.outbox_id()
    }
}
