//! What the cluster remembers about durable outboxes.
//!
//! An outbox divides its writes into **epochs**, and never continues one after a restart. A
//! directory restored from a backup therefore reuses sequence numbers only in a new epoch, where
//! they are not duplicates. The cluster keeps the last sequence number of each epoch, and the error
//! of each rejected write. Nothing expires with time, but a device has only so many outboxes and
//! errors.

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::outcome::{self, CommandResult};
use crate::proto::{OutboxPosition, Receipt, StoredOutbox};
use crate::storage::rows::{Rows, Table};

/// The epochs kept for each outbox. Only a restored directory needs more than the newest.
const MAX_EPOCHS: usize = 64;
/// The outboxes of a device. Each of its directories has one. None is ever forgotten.
const MAX_OUTBOXES: u64 = 256;
/// The errors kept for a device, which is several times what an outbox sends at once.
const MAX_REJECTIONS: u64 = 4096;

impl OutboxPosition {
    /// The answer that this write of the device `sender` gets at `index` without running, if any.
    /// `before` is the write that precedes it in the same commit.
    pub(crate) fn answer(
        &self,
        rows: &Rows,
        (sender, index): (u64, u64),
        before: Option<OutboxPosition>,
    ) -> Result<Option<CommandResult>> {
        // This also keeps a device from advancing the outbox of another.
        if self.device != sender {
            return Ok(Some(Err(unknown_outcome("it was added with other credentials"))));
        }
        let epochs = self.load(rows)?.epochs;
        if epochs.is_empty() && sender != 0 && count(rows, Table::Outboxes, sender)? >= MAX_OUTBOXES
        {
            let message = format!(
                "a token may be used with {MAX_OUTBOXES} outboxes: issue a new one under another \
                 name"
            );
            return Ok(Some(Err(Error::new(ErrorCode::ForbiddenRights, message))));
        }
        let last = match epochs.binary_search_by_key(&self.epoch(), OutboxPosition::epoch) {
            Ok(at) if (1..=epochs[at].previous).contains(&self.sequence) => {
                return Ok(Some(Err(unknown_outcome("too many later writes were rejected"))));
            }
            Ok(at) => epochs[at].sequence,
            Err(0) if epochs.len() >= MAX_EPOCHS => {
                return Ok(Some(Err(unknown_outcome("the directory is an old copy of another"))));
            }
            Err(_) => 0,
        };
        if self.sequence <= last && !InjectedBug::ForgetOutboxSequence.is_active() {
            let rejection = rows.get::<Vec<u8>>(&self.rejection())?;
            return Ok(Some(outcome::decode(&rejection.unwrap_or_default(), index)));
        }
        let before = before.filter(|before| before.epoch() == self.epoch());
        let message = "an earlier write from the outbox has no outcome yet";
        Ok((self.previous > before.map_or(last, |before| before.sequence))
            .then(|| Err(Error::new(ErrorCode::OutboxOrder, message))))
    }

    /// Stores the outcome in `receipt`.
    pub(crate) fn store(&self, rows: &Rows, receipt: &Receipt) -> Result<()> {
        let mut outbox = self.load(rows)?;
        let epochs = &mut outbox.epochs;
        if epochs.is_empty() && self.device != 0 {
            increment(rows, Table::Outboxes, self.device)?;
        }
        match epochs.binary_search_by_key(&self.epoch(), OutboxPosition::epoch) {
            Ok(at) => epochs[at].sequence = epochs[at].sequence.max(self.sequence),
            Err(at) => epochs.insert(at, OutboxPosition { previous: 0, ..*self }),
        }
        if receipt.is_error {
            rows.put(self.rejection(), &receipt.outcome);
        }
        if epochs.len() > MAX_EPOCHS {
            rows.discard_all(Table::Rejections, &epochs.remove(0).epoch());
        }
        rows.put(Table::Outboxes.key(&[self.device, self.outbox]), &outbox);
        if receipt.is_error && self.device != 0 {
            let number = increment(rows, Table::RejectionOrder, self.device)?;
            let slot = Table::RejectionOrder.key(&[self.device, number % MAX_REJECTIONS]);
            rows.get::<OutboxPosition>(&slot)?
                .map_or(Ok(()), |oldest| oldest.forget_rejection(rows))?;
            rows.put(slot, self);
        }
        Ok(())
    }

    /// Deletes the error of this write. Its epoch then has no known outcomes up to here.
    fn forget_rejection(&self, rows: &Rows) -> Result<()> {
        let mut outbox = self.load(rows)?;
        if let Some(epoch) = outbox.epochs.iter_mut().find(|known| known.epoch() == self.epoch()) {
            epoch.previous = epoch.previous.max(self.sequence);
            rows.delete(self.rejection());
            rows.put(Table::Outboxes.key(&[self.device, self.outbox]), &outbox);
        }
        Ok(())
    }

    fn load(&self, rows: &Rows) -> Result<StoredOutbox> {
        Ok(rows.get(&Table::Outboxes.key(&[self.device, self.outbox]))?.unwrap_or_default())
    }

    fn epoch(&self) -> [u64; 4] {
        [self.device, self.outbox, self.epoch_ms, self.epoch_nonce]
    }

    /// The key of the row with its error. No other write has it.
    pub(crate) fn rejection(&self) -> Vec<u8> {
        Table::Rejections.key(&[&self.epoch()[..], &[self.sequence]].concat())
    }
}

/// Removes the outboxes of a device whose token is revoked. Its ID is never used again.
pub(crate) fn forget(rows: &Rows, device: u64) {
    rows.discard_all(Table::Outboxes, &[device]);
    rows.discard_all(Table::Rejections, &[device]);
    rows.discard_all(Table::RejectionOrder, &[device]);
}

/// How often a row of `device` was added to `table`.
fn count(rows: &Rows, table: Table, device: u64) -> Result<u64> {
    Ok(rows.get(&table.key(&[device]))?.unwrap_or(0))
}

/// Returns the earlier [`count`].
fn increment(rows: &Rows, table: Table, device: u64) -> Result<u64> {
    count(rows, table, device).inspect(|count| rows.put(table.key(&[device]), &(count + 1)))
}

fn unknown_outcome(reason: &str) -> Error {
    let message = format!(
        "the cluster cannot tell whether it applied this write earlier, because {reason}: check \
         the data, and add the write again if it is missing"
    );
    Error::new(ErrorCode::OutboxMaybeApplied, message).with_retryable(false)
}
