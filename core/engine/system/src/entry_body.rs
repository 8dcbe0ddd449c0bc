//! The body of a log entry: one byte for its kind, then a protobuf message.
//!
//! Raft and the backups store the same bytes, so a restore can replay them without Raft.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::Change;

use crate::proto::{ArchivedEntry, ClockEntry, Commits, FeatureVersionEntry};
use crate::values::malformed;
use crate::{Entry, EntryKind, Position};

/// Has no message.
pub const BLANK: u8 = 0;
pub const COMMITS: u8 = 1;
/// Only the consensus crate knows its message.
pub const MEMBERSHIP: u8 = 2;
pub const COMMAND: u8 = 3;
pub const CLOCK: u8 = 4;
pub const FEATURE_VERSION: u8 = 5;

/// Decodes the body of any entry.
///
/// # Errors
/// `MALFORMED_MESSAGE`; `FORMAT_TOO_NEW`, after which no later entry can be applied either.
pub fn decode(body: &Bytes) -> Result<EntryKind> {
    let Some(&kind) = body.first() else {
        return Err(malformed("a log entry"));
    };
    let message = body.slice(1..);
    Ok(match kind {
        BLANK if message.is_empty() => EntryKind::Blank,
        BLANK => return Err(malformed("a log entry")),
        COMMITS => {
            let mut commits: Commits = decode_message(message)?;
            decompress(&mut commits.changes)?;
            EntryKind::Commits(commits)
        }
        MEMBERSHIP => EntryKind::Membership(message),
        COMMAND => EntryKind::Command(decode_message(message)?),
        CLOCK => EntryKind::ResetClock(decode_message::<ClockEntry>(message)?.timestamp_us),
        FEATURE_VERSION => {
            let entry: FeatureVersionEntry = decode_message(message)?;
            EntryKind::FeatureVersion(entry.feature_version)
        }
        _ => return Err(unknown_kind(kind)),
    })
}

/// Gives the `changes` of an entry their deltas.
///
/// # Errors
/// `MALFORMED_MESSAGE`.
pub fn decompress(changes: &mut [Change]) -> Result<()> {
    changes.iter_mut().try_for_each(Change::decompress).map_err(|_| malformed("a log entry"))
}

fn decode_message<M: Message + Default>(message: Bytes) -> Result<M> {
    M::decode(message).map_err(|cause| malformed("a log entry").with_source(cause))
}

/// The error for an entry whose first byte is `kind`, which this version does not know.
pub fn unknown_kind(kind: u8) -> Error {
    Error::new(
        ErrorCode::FormatTooNew,
        format!(
            "the log contains an entry of an unknown kind ({kind}), written by a newer version of \
             Quorumlite. Upgrade this node to match the other members"
        ),
    )
}

/// The feature version to which the entry with this body raises the cluster, if any.
pub fn raised_by(body: &[u8]) -> Option<u32> {
    // A decoding error is reported when the entry is applied.
    let message = body.strip_prefix(&[FEATURE_VERSION])?;
    Some(FeatureVersionEntry::decode(message).ok()?.feature_version)
}

/// The entry's timestamp in microseconds since 1970, if its kind has one.
pub fn time_of(body: &[u8]) -> Option<i64> {
    let [COMMITS | COMMAND | CLOCK, message @ ..] = body else {
        return None;
    };
    // These messages start with the same field; the others are skipped.
    Some(ClockEntry::decode(message).ok()?.timestamp_us)
}

impl ArchivedEntry {
    /// The proposal time in microseconds since 1970. Every entry that changes data has one.
    pub fn time(&self) -> Option<u64> {
        Some(time_of(&self.payload)?.max(0).cast_unsigned())
    }

    /// Whether it sets the feature version.
    pub fn sets_version(&self) -> bool {
        raised_by(&self.payload).is_some()
    }

    /// Decodes the entry for the system database.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`, `MALFORMED_MESSAGE`.
    pub fn to_apply(&self) -> Result<Entry> {
        let position = Position { term: self.term, index: self.index };
        Ok(Entry { position, kind: decode(&self.payload)? })
    }
}
