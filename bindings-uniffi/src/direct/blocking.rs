//! The calls of a blocking connection, and [`NativeCursor`] for the rest of a large result.

use quorumlite::ErrorCode;
use std::sync::Arc;

use parking_lot::Mutex;
use quorumlite::driver::split_at_parameters;
use quorumlite::{Cancel, RowStream, Session, Statement, Value};

use crate::operation::{Result, block_on};
use crate::rows::Rows;

/// The JVM's collectors handle arrays of 512 KiB or more slowly.
const BATCH_BYTES: usize = 64 << 10;

/// The rows of a result that the caller has yet to fetch.
#[derive(uniffi::Object)]
pub struct NativeCursor {
    ready: Mutex<std::vec::IntoIter<Vec<Value>>>,
    rest: Option<RowStream>,
}

#[uniffi::export]
impl NativeCursor {
    /// Blocks, and returns the next rows without their columns; `None` at the end.
    pub fn fetch(&self) -> Result<Option<Rows>> {
        let mut ready = self.ready.lock();
        if ready.as_slice().is_empty() {
            let Some(rest) = &self.rest else { return Ok(None) };
            let Some(rows) = block_on(rest.next_batch())? else { return Ok(None) };
            *ready = rows.into_values().into_iter();
        }
        Ok(Some(Rows::pack(&quorumlite::Rows::default(), ready.by_ref(), BATCH_BYTES)))
    }
}

/// Runs any statement on this thread. Returns the first rows, a cursor for any others, and the
/// number of changed rows.
pub(super) fn execute(
    session: &Session,
    statement: crate::Statement,
) -> Result<(Rows, Option<Arc<NativeCursor>>, u64)> {
    let statement = Statement::new(by_index(statement.sql), statement.params);
    // This returns far larger results whole than `execute_streaming`, and so holds no snapshot.
    let (mut result, rest) = match session.try_query_blocking(&statement, Cancel::new()) {
        Ok(Some(result)) => (result, None),
        Err(error) if error.code() != ErrorCode::BusyResultTooLarge => return Err(error.into()),
        _ => block_on(session.execute_streaming(statement.sql, statement.params))?,
    };
    let rows = result.take_rows();
    let head = rows.like(Vec::new());
    let mut ready = rows.into_values().into_iter();
    let rows = Rows::pack(&head, ready.by_ref(), BATCH_BYTES);
    let has_more = !ready.as_slice().is_empty() || rest.is_some();
    let rest = has_more.then(|| Arc::new(NativeCursor { ready: ready.into(), rest }));
    Ok((rows, rest, result.rows_affected()))
}

/// Writes named parameters as `?N`. Drivers bind them by index, which the core refuses.
fn by_index(sql: String) -> String {
    if !b":@$".iter().any(|prefix| sql.as_bytes().contains(prefix)) {
        return sql;
    }
    let segments = split_at_parameters(&sql).into_iter().map(|(text, index)| match index {
        Some(index) if !text.starts_with('?') => format!("?{}", index + 1),
        _ => text.to_owned(),
    });
    segments.collect()
}
