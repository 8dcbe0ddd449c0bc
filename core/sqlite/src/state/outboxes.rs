//! What the cluster remembers about durable outboxes, in `_quorumlite_meta`. Part of the replicated
//! format.
//!
//! An outbox divides its writes into *epochs*, and never continues one after a restart. A directory
//! restored from a backup therefore reuses sequence numbers only in a new epoch, where they are not
//! duplicates. Each epoch has a row with its last sequence number, and one for each rejected write.
//! Nothing expires with time.
//!
//! A voided write is rejected if it crashed or stalled the nodes, but stays pending if it only
//! lacked disk space. The reason comes later in the log, with the entry that voids it. Until then
//! the rejection is provisional, and the epoch answers no request.

use prost::Message;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::ExecuteResult;
use quorumlite_base::token::Device;
use rusqlite::Connection;
use rusqlite::types::Value as SqlValue;

use crate::runtime::internal;
use crate::state::meta;
use crate::state::record::{CommandResult, RecordMessage, RequestId};

/// The epochs kept for each outbox. Only a restored directory needs more than the newest.
const MAX_EPOCHS: i64 = 64;
/// Selects the rows that hold a [`RecordMessage`].
pub(crate) const IS_REJECTION: &str = "key GLOB 'outbox:*' AND typeof(value) = 'blob'";
/// Precedes the key of an epoch with provisional rejections. The value is the index of the voided
/// entry and the first of their sequence numbers.
const PROVISIONAL: &str = "voided ";

/// Identifies a write of an outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxPosition {
    /// The device that added the write, or 0 with the cluster's credentials.
    pub device: u64,
    pub outbox: u64,
    /// Unique, and higher for each later epoch of the outbox.
    pub epoch: u128,
    pub sequence: u64,
    /// A sequence number of this epoch that must have an outcome first, or 0.
    pub previous: u64,
}

impl OutboxPosition {
    /// The result that the write gets at `index` without running, if any. A write without
    /// statements replaces one that the leader refused, so that no delayed copy is applied later.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn answer(
        &self,
        conn: &Connection,
        index: u64,
        sender: Option<&Device>,
        is_empty: bool,
    ) -> Result<Option<CommandResult>> {
        // This also keeps a device from advancing the outbox of another.
        if self.device != sender.map_or(0, |sender| sender.id) {
            return Ok(Some(Err(unknown_outcome("it was added with other credentials"))));
        }
        let provisional = provisional(conn, &self.epoch_key())?;
        if provisional.is_some_and(|(at, _)| at != index) {
            return Ok(Some(Err(undecided())));
        }
        let last = meta::integer(conn, &self.epoch_key())?.map(i64::cast_unsigned);
        if last.is_none() && self.next_to_evict(conn)?.is_some_and(|key| self.epoch_key() < key) {
            return Ok(Some(Err(unknown_outcome("the directory is an old copy of another"))));
        }
        let last = last.unwrap_or(0);
        // The voided entry may hold the same writes twice.
        if provisional.is_some() && (self.sequence <= last || is_empty) {
            return Ok(Some(Err(undecided())));
        }
        Ok(Some(if self.sequence <= last && !InjectedBug::ForgetOutboxSequence.is_active() {
            match meta::get(conn, &self.rejection_key())? {
                Some(SqlValue::Blob(bytes)) => RecordMessage::decode(&bytes[..])
                    .map_err(|_| meta::not_a_replica("the record of an outbox is damaged"))?
                    .to_result(index),
                _ => Ok(vec![ExecuteResult { index, ..ExecuteResult::default() }]),
            }
        } else if self.previous > last {
            let message = "an earlier write from the outbox has no outcome yet";
            Err(Error::new(ErrorKind::Conflict, "OUTBOX_ORDER", message))
        } else if is_empty {
            let message = "the leader refused the write, and it has no effect";
            let refused = Err(Error::new(ErrorKind::Forbidden, "OUTBOX_REFUSED", message));
            self.store(conn, &refused)?;
            refused
        } else {
            return Ok(None);
        }))
    }

    /// Stores the write's outcome, in its transaction.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn store(&self, conn: &Connection, result: &CommandResult) -> Result<()> {
        let key = self.epoch_key();
        if meta::get(conn, &key)?.is_none()
            && let Some(oldest) = self.next_to_evict(conn)?
        {
            delete_prefix(conn, &oldest)?;
        }
        if result.is_err() {
            let anonymous = RequestId { client: 0, sequence: 0, acked_below: 0 };
            let record = RecordMessage::new(&anonymous, None, result, 0, false);
            meta::put(conn, &self.rejection_key(), record.encode_to_vec())?;
        }
        meta::put(conn, &key, self.sequence.cast_signed())
    }

    /// Stores a provisional rejection for a write in the voided entry `index`, and returns the
    /// answer for its sender.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn store_voided(
        &self,
        conn: &Connection,
        index: u64,
        error: Error,
    ) -> Result<Error> {
        let key = self.epoch_key();
        if provisional(conn, &key)?.is_none() {
            meta::put(conn, &format!("{PROVISIONAL}{key}"), format!("{index} {}", self.sequence))?;
        }
        self.store(conn, &Err(error))?;
        Ok(undecided())
    }

    /// The key of the oldest epoch, if the outbox has its maximum. All evicted ones sort before it.
    fn next_to_evict(&self, conn: &Connection) -> Result<Option<String>> {
        let sql = "SELECT count(*), min(key) FROM _quorumlite_meta \
                   WHERE key > ?1 AND key < ?1 || '~' AND typeof(value) = 'integer'";
        let (count, oldest): (i64, Option<String>) = internal::with(conn, sql, |s| {
            s.query_row([self.prefix()], |row| Ok((row.get(0)?, row.get(1)?)))
        })?;
        Ok(oldest.filter(|_| count >= MAX_EPOCHS))
    }

    fn prefix(&self) -> String {
        format!("outbox:{:x}:{:x}:", self.device, self.outbox)
    }

    fn epoch_key(&self) -> String {
        format!("{}{:032x}", self.prefix(), self.epoch)
    }

    fn rejection_key(&self) -> String {
        format!("{}:{}", self.epoch_key(), self.sequence)
    }
}

fn provisional(conn: &Connection, epoch_key: &str) -> Result<Option<(u64, u64)>> {
    let Some(SqlValue::Text(text)) = meta::get(conn, &format!("{PROVISIONAL}{epoch_key}"))? else {
        return Ok(None);
    };
    Ok(text.split_once(' ').and_then(|(index, first)| index.parse().ok().zip(first.parse().ok())))
}

/// Makes the rejections of the voided entry `index` final, or withdraws them if it `lacked_space`.
pub(crate) fn decide_voided(conn: &Connection, index: u64, lacked_space: bool) -> Result<()> {
    let sql = "SELECT substr(key, length(?1) + 1) FROM _quorumlite_meta \
               WHERE key > ?1 AND key < ?1 || '~'";
    let epochs: Vec<String> =
        internal::with(conn, sql, |s| s.query_map([PROVISIONAL], |row| row.get(0))?.collect())?;
    for epoch in epochs {
        let Some((_, first)) = provisional(conn, &epoch)?.filter(|(at, _)| *at == index) else {
            continue;
        };
        delete_prefix(conn, &format!("{PROVISIONAL}{epoch}"))?;
        if lacked_space {
            for sql in [
                "DELETE FROM _quorumlite_meta WHERE key > ?1 || ':' AND key < ?1 || ';' \
                 AND CAST(substr(key, length(?1) + 2) AS INTEGER) > ?2",
                "UPDATE _quorumlite_meta SET value = ?2 WHERE key = ?1",
            ] {
                let last = first.saturating_sub(1).cast_signed();
                internal::with(conn, sql, |s| s.execute((&epoch, last)))?;
            }
        }
    }
    Ok(())
}

fn undecided() -> Error {
    let message = "a write from the outbox was voided, and has no outcome yet";
    Error::new(ErrorKind::Conflict, "OUTBOX_ORDER", message)
}

/// Removes the outboxes of a device whose token is revoked.
pub(crate) fn forget(conn: &Connection, device: u64) -> Result<()> {
    delete_prefix(conn, &format!("outbox:{device:x}:"))
}

fn delete_prefix(conn: &Connection, prefix: &str) -> Result<()> {
    let sql = "DELETE FROM _quorumlite_meta WHERE key >= ?1 AND key < ?1 || '~'";
    internal::with(conn, sql, |s| s.execute([prefix])).map(drop)
}

fn unknown_outcome(reason: &str) -> Error {
    let message = format!(
        "the cluster cannot tell whether it applied this write earlier, because {reason}: check \
         the data, and add the write again if it is missing"
    );
    Error::new(ErrorKind::Conflict, "OUTBOX_MAYBE_APPLIED", message).with_retryable(false)
}
