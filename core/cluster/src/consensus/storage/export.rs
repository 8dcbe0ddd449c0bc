//! [`ArchivedEntry`]: an entry of the log that was applied, as backups keep it.

use bytes::Bytes;
use quorumlite_base::error::Result;

use crate::consensus::apply::worker;
use crate::consensus::integrity::startup_check::read_error;
use crate::consensus::raft::Consensus;
use crate::consensus::types::EntryData;
use crate::consensus::{codec, types};

/// An entry, with all that it takes to apply it without those after it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ArchivedEntry {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// As it lies in the log.
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
    /// A later entry took it back before anybody had applied it.
    #[prost(bool, tag = "4")]
    pub voided: bool,
}

impl ArchivedEntry {
    /// When its leader proposed it, in microseconds since 1970. All that change the content say so.
    pub fn time(&self) -> Option<u64> {
        codec::time_of(&self.payload).map(|time| time.max(0).cast_unsigned())
    }

    /// Whether it takes another one back.
    pub(crate) fn voids(&self) -> bool {
        matches!(codec::voided_by(&EntryData(self.payload.clone())), Ok(Some(1..)))
    }

    /// As SQLite's writer takes it.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`, `MALFORMED_MESSAGE`.
    pub(crate) fn to_apply(&self) -> Result<quorumlite_sqlite::Entry> {
        let payload = codec::payload_from_bytes(self.payload.clone())?;
        let entry = types::Entry { log_id: types::log_id(self.term, self.index), payload };
        worker::decode(entry).map(|(entry, _)| entry)
    }
}

impl Consensus {
    /// The entries from `first` to `last`, which must be applied, as far as they fit into `bytes`, but at least one. Empty
    /// where the log has let go of the first. Blocks.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) fn to_ship(
        &self,
        first: u64,
        last: u64,
        bytes: usize,
    ) -> Result<Vec<ArchivedEntry>> {
        let records = self.log.read(first..last + 1, bytes).map_err(|e| read_error(&e))?;
        let voided = self.database.voided();
        let in_order = records.into_iter().zip(first..).take_while(|(r, index)| r.index == *index);
        let shipped = in_order.map(|(record, index)| ArchivedEntry {
            term: record.term,
            index,
            payload: record.payload,
            voided: voided.contains(&index),
        });
        Ok(shipped.collect())
    }

    /// Asks that the log stays from this index on; with none, nothing is asked any more. It does not for ever.
    pub(crate) fn keep_log_from(&self, index: Option<u64>) {
        self.compaction.keep_from(index.unwrap_or(u64::MAX));
    }
}
