//! What the cluster remembers about durable outboxes.
//!
//! An outbox divides its writes into **epochs**, and never continues one after a restart. A
//! directory restored from a backup therefore reuses sequence numbers only in a new epoch, where
//! they are not duplicates. The cluster keeps the last sequence number of each epoch, and the error
//! of each rejected write. Nothing expires with time, but a device has only so many outboxes and
//! errors. For its latest writes, the cluster also knows which have inserted other keys than on the
//! device, because the later writes that depend on those must fail.

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::{ExecuteResult, Rows as ResultRows};

use crate::outcome::{self, CommandResult};
use crate::proto::{OutboxPosition, Receipt, StoredKeyChanges, StoredOutbox};
use crate::storage::rows::{Rows, Table};

/// The sequence numbers of one epoch. An outbox sends only writes of one epoch at once, so this also
/// bounds those whose outcome it may not know.
pub const EPOCH_LEN: u64 = 512;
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
            return Ok(Some(match rows.get::<Vec<u8>>(&self.rejection())? {
                Some(rejection) => outcome::decode(&rejection, index),
                None => Ok(outbox_result(self.stored_key_changes(rows)?, index)),
            }));
        }
        let before = before.filter(|before| before.epoch() == self.epoch());
        let message = "an earlier write from the outbox has no outcome yet";
        Ok((self.previous > before.map_or(last, |before| before.sequence))
            .then(|| Err(Error::new(ErrorCode::OutboxOrder, message))))
    }

    /// The last write of this epoch that has an outcome, with the log index of that.
    pub(crate) fn last_of_epoch(&self, rows: &Rows) -> Result<Option<OutboxPosition>> {
        Ok(self.load(rows)?.epochs.into_iter().find(|known| known.epoch() == self.epoch()))
    }

    /// Stores the outcome in `receipt`, which is in the log entry `index`.
    pub(crate) fn store(&self, rows: &Rows, receipt: &Receipt, index: u64) -> Result<()> {
        let mut outbox = self.load(rows)?;
        let epochs = &mut outbox.epochs;
        if epochs.is_empty() && self.device != 0 {
            increment(rows, Table::Outboxes, self.device)?;
        }
        match epochs.binary_search_by_key(&self.epoch(), OutboxPosition::epoch) {
            Ok(at) => {
                epochs[at].sequence = epochs[at].sequence.max(self.sequence);
                epochs[at].index = index;
            }
            Err(at) => epochs.insert(at, OutboxPosition { previous: 0, index, ..*self }),
        }
        if receipt.changed_keys != 0 {
            let OutboxPosition { epoch_nonce, sequence, .. } = *self;
            let changed_keys = receipt.changed_keys;
            rows.put(self.key_changes(), &StoredKeyChanges { epoch_nonce, sequence, changed_keys });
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

    fn stored_key_changes(&self, rows: &Rows) -> Result<u64> {
        let is_own = |stored: &StoredKeyChanges| {
            stored.epoch_nonce == self.epoch_nonce && stored.sequence == self.sequence
        };
        Ok(rows.get(&self.key_changes())?.filter(is_own).map_or(0, |stored| stored.changed_keys))
    }

    /// The key of the row with its changed keys. A write of a later epoch uses it again.
    fn key_changes(&self) -> Vec<u8> {
        Table::KeyChanges.key(&[self.device, self.outbox, self.sequence % EPOCH_LEN])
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

/// The result of a write from an outbox that was applied at `index`. Its sender needs only its
/// [`Receipt::changed_keys`].
pub fn outbox_result(changed_keys: u64, index: u64) -> Vec<ExecuteResult> {
    let row = || vec![changed_keys.cast_signed().into()];
    let rows =
        (changed_keys != 0).then(|| ResultRows::new(["changed_keys".to_owned()], vec![row()]));
    outcome::done(index, rows.unwrap_or_default())
}

/// The argument of [`outbox_result`].
pub fn changed_keys(results: &[ExecuteResult]) -> u64 {
    let value = results.first().and_then(|result| result.rows.values().first()?.first()?.as_i64());
    value.map_or(0, i64::cast_unsigned)
}

/// Removes the outboxes of a device whose ID is never used again.
pub(crate) fn forget(rows: &Rows, device: u64) {
    rows.discard_all(Table::Outboxes, &[device]);
    rows.discard_all(Table::Rejections, &[device]);
    rows.discard_all(Table::KeyChanges, &[device]);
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
