//! [`Deferred`]: committed entries that wait while applying is paused.
//!
//! They are read from the log again when applying resumes. This is safe because only applied
//! entries are purged.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_log::{Log, Record};

use super::queue::ToApply;
use crate::integrity::startup_check::read_error;
use crate::{codec, types};

/// Bytes of log that are read at a time.
const READ_BYTES: usize = 4 << 20;

pub(crate) struct Deferred {
    pub(crate) log: Log,
    /// The last deferred index.
    upto: Option<u64>,
}

impl Deferred {
    pub(crate) fn new(log: Log) -> Deferred {
        Deferred { log, upto: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.upto.is_none()
    }

    /// Defers the entries up to `index`.
    pub(super) fn extend(&mut self, index: u64) {
        self.upto = self.upto.max(Some(index));
    }

    /// Reads some deferred entries starting at `from`, the first unapplied index. Empty if none are
    /// left, or if a snapshot is about to replace them.
    ///
    /// # Errors
    /// `Corruption` or `Unavailable` if the log cannot be read.
    pub(super) fn next(&mut self, from: u64) -> Result<Vec<ToApply>> {
        self.upto = self.upto.filter(|upto| *upto >= from);
        let Some(upto) = self.upto else { return Ok(Vec::new()) };
        let records = self.log.read(from..upto + 1, READ_BYTES).map_err(|e| read_error(&e))?;
        let entry = |Record { term, index, payload }| {
            let payload = codec::payload_from_bytes(payload)?;
            Ok((types::Entry { log_id: types::log_id(term, index), payload }, None))
        };
        match records.first() {
            Some(first) if first.index == from => records.into_iter().map(entry).collect(),
            _ if self.log.state().purged.is_some_and(|purged| purged.index >= from) => {
                Ok(Vec::new())
            }
            _ => {
                let message = format!("entry {from} was deferred and is no longer in the log");
                let error = Error::new(ErrorCode::NodeStopped, message);
                Err(error.with_retryable(false))
            }
        }
    }
}
