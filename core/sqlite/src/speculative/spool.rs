//! [`Spool`]: the rows of a large query result, in a temporary file.
//!
//! A transaction's query runs to its end at once. Its rows therefore stay readable, in bounded
//! memory, while the transaction writes, moves to another snapshot or ends.

use std::collections::VecDeque;
use std::ffi::CStr;
use std::fmt;

use quorumlite_base::error::Result;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::value::Value;
use rusqlite::{Connection, ffi};

use crate::exec::cursor::{StatementOutcome, step_each};
use crate::exec::packed::{pack, unpack};
use crate::policy::request::Role;
use crate::runtime::budget;
use crate::runtime::error::Failure;
use crate::runtime::internal::sqlite_io_error;
use crate::runtime::limits::RESULT_LIMIT;
use crate::vfs::scratch::ScratchFile;

/// A result's first rows stay in memory up to this many bytes.
const MEMORY_BYTES: usize = 4 << 20;
/// The row and byte limits of a batch.
const BATCH_ROWS: usize = 1000;
const BATCH_BYTES: usize = 256 << 10;

/// Rows that can be read once, in batches.
pub struct Spool {
    file: ScratchFile,
    columns: usize,
    /// The unread batches' sizes in bytes.
    batches: VecDeque<usize>,
    read: i64,
    written: i64,
    /// The batch being filled, and its number of rows.
    batch: Vec<u8>,
    rows: usize,
}

/// Runs a query and returns its first rows. `rest` receives any others, in a file of `vfs`.
pub(crate) fn query(
    conn: &Connection,
    statement: &Statement,
    vfs: &CStr,
    rest: &mut Option<Spool>,
) -> Result<StatementOutcome, Failure> {
    let (mut first, mut result_bytes, mut spool) = (Vec::new(), 0_usize, None);
    let mut keep = |_: &rusqlite::Statement<'_>, row: Vec<Value>, size: usize| {
        result_bytes = result_bytes.saturating_add(size);
        if result_bytes <= MEMORY_BYTES {
            first.push(row);
            return Ok(());
        }
        // This bounds the file of an endless query.
        budget::charge(size as u64 / budget::BYTES_PER_STEP);
        let spool = match &mut spool {
            Some(spool) => spool,
            None => spool.insert(Spool::open(vfs, row.len()).map_err(Failure::Node)?),
        };
        spool.push(&row).map_err(Failure::Node)
    };
    let (names, types) =
        step_each(conn, statement, Role::Writer, RESULT_LIMIT, &mut None, &mut keep)?;
    *rest = spool;
    let rows = Rows::new(names, first).with_types(types);
    Ok(StatementOutcome { rows, result_bytes, ..StatementOutcome::default() })
}

impl Spool {
    fn open(vfs: &CStr, columns: usize) -> Result<Spool> {
        let file = ScratchFile::open(vfs).map_err(|code| sqlite_io_error(FAILED, code))?;
        let (batches, batch) = Default::default();
        Ok(Spool { file, columns, batches, read: 0, written: 0, batch, rows: 0 })
    }

    fn push(&mut self, row: &[Value]) -> Result<()> {
        row.iter().for_each(|value| pack(value, &mut self.batch));
        self.rows += 1;
        if self.rows == BATCH_ROWS || self.batch.len() >= BATCH_BYTES {
            check(self.file.write(&self.batch, self.written))?;
            self.written += self.batch.len() as i64;
            self.batches.push_back(self.batch.len());
            self.batch.clear();
            self.rows = 0;
        }
        Ok(())
    }

    /// The next rows; none at the end.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn next_batch(&mut self) -> Result<Vec<Vec<Value>>> {
        let batch = match self.batches.pop_front() {
            None => std::mem::take(&mut self.batch),
            Some(size) => {
                let mut batch = vec![0; size];
                check(self.file.read(&mut batch, self.read))?;
                self.read += size as i64;
                batch
            }
        };
        let (mut bytes, mut rows) = (&batch[..], Vec::new());
        while !bytes.is_empty() {
            let row: Option<_> = (0..self.columns).map(|_| unpack(&mut bytes)).collect();
            rows.push(row.ok_or_else(|| sqlite_io_error(FAILED, ffi::SQLITE_IOERR_READ))?);
        }
        Ok(rows)
    }
}

impl fmt::Debug for Spool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spool").field("written", &self.written).finish_non_exhaustive()
    }
}

const FAILED: &str = "cannot keep a query's rows in a temporary file";

fn check(code: i32) -> Result<()> {
    if code == ffi::SQLITE_OK { Ok(()) } else { Err(sqlite_io_error(FAILED, code)) }
}
