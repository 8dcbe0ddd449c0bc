//! Converts the results of writes to JavaScript.

use napi_derive::napi;
use quorumlite::TransactionResult;
use quorumlite_ffi::Executed;

use crate::outcome::Lazy;
use crate::rows::push_rows;
use crate::value::Integer;

/// A `NativeResult` of `ts/native-types.ts`.
pub(crate) fn executed(result: Executed, bigint: bool) -> Lazy {
    if let Some(rowid) = rowid_if_plain(&result) {
        return Lazy::value(Integer(rowid, bigint));
    }
    Lazy::array(move |array| match result {
        Executed::Committed(result) => {
            array.push(result.rows_affected as f64)?;
            array.push(Integer(result.last_insert_rowid, bigint))?;
            array.push(result.outbox_id.map(|id| id as f64))?;
            array.push(result.index as f64)?;
            push_rows(array, result.rows, bigint)
        }
        Executed::InTransaction(mut result) => {
            // The rows are not kept, because the garbage collector cannot see their size.
            let rows = result.take_rows();
            let counters = NativeCounters { result, bigint };
            if counters.result.is_final() {
                array.push(counters.rows_affected())?;
                array.push(counters.last_insert_rowid())?;
                array.push(counters.outbox_id())?;
            } else {
                array.push(counters)?;
                array.push(())?;
                array.push(())?;
            }
            array.push(())?;
            push_rows(array, rows, bigint)
        }
    })
}

/// The last inserted rowid, if the result says nothing else except that one row has changed.
fn rowid_if_plain(result: &Executed) -> Option<i64> {
    let Executed::InTransaction(result) = result else { return None };
    // Reading a provisional counter can cause a conflict, so `is_final` comes first.
    let is_plain = result.is_final()
        && result.rows_affected() == 1
        && result.outbox_id().is_none()
        && result.rows().columns().is_empty();
    is_plain.then(|| result.last_insert_rowid())
}

/// The counters of a statement in an optimistic transaction. Those that are read before the commit
/// are verified at commit.
#[napi]
pub struct NativeCounters {
    result: TransactionResult,
    bigint: bool,
}

#[napi]
impl NativeCounters {
    #[napi]
    pub fn rows_affected(&self) -> f64 {
        self.result.rows_affected() as f64
    }

    #[napi]
    pub fn last_insert_rowid(&self) -> Integer {
        Integer(self.result.last_insert_rowid(), self.bigint)
    }

    #[napi]
    pub fn outbox_id(&self) -> Option<f64> {
        self.result.outbox_id().map(|id| id as f64)
    }
}
