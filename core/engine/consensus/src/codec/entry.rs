//! Converts openraft's entries to and from their [bodies](quorumlite_system::entry_body).

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::Result;
use quorumlite_pages::proto::{Change, Changes};
pub(crate) use quorumlite_system::entry_body::raised_by;
use quorumlite_system::entry_body::{
    self, BLANK, CLOCK, COMMAND, COMMITS, FEATURE_VERSION, MEMBERSHIP,
};
use quorumlite_system::proto::{ClockEntry, Command, Commits, FeatureVersionEntry};
use quorumlite_system::{Entry, EntryKind, Position};

use super::message::{decode, encode, malformed};
use super::raft::{membership_from_proto, membership_to_proto};
use crate::types::{self, EntryData, Payload};

/// The kinds that are opaque to Raft.
const NORMAL: [u8; 4] = [COMMITS, COMMAND, CLOCK, FEATURE_VERSION];

/// The body of an entry, as stored in the log and sent to peers.
pub(crate) fn payload_to_bytes(payload: &Payload) -> Bytes {
    match payload {
        Payload::Blank => Bytes::from_static(&[BLANK]),
        Payload::Normal(data) => data.0.clone(),
        Payload::Membership(m) => to_entry(MEMBERSHIP, &membership_to_proto(m)).0,
    }
}

/// The inverse of [`payload_to_bytes`].
///
/// # Errors
/// `MALFORMED_MESSAGE`; `FORMAT_TOO_NEW`, after which no later entry can be applied either.
pub fn payload_from_bytes(body: Bytes) -> Result<Payload> {
    match body.first() {
        Some(&BLANK) if body.len() == 1 => Ok(Payload::Blank),
        Some(kind) if NORMAL.contains(kind) => Ok(Payload::Normal(EntryData(body))),
        Some(&MEMBERSHIP) => {
            let message = decode(body.slice(1..), "a membership entry")?;
            Ok(Payload::Membership(membership_from_proto(message)?))
        }
        None | Some(&BLANK) => Err(malformed("a log entry")),
        Some(&kind) => Err(entry_body::unknown_kind(kind)),
    }
}

/// Whether this record has identical bytes on every node.
pub(crate) fn is_verbatim(body: &[u8]) -> bool {
    body.first().is_some_and(|kind| NORMAL.contains(kind))
}

fn to_entry<M: Message>(kind: u8, message: &M) -> EntryData {
    let mut out = Vec::with_capacity(1 + message.encoded_len());
    out.push(kind);
    // `encode` would compute the length a second time.
    message.encode_raw(&mut out);
    EntryData(out.into())
}

pub fn commits_to_entry(commits: &Commits) -> EntryData {
    to_entry(COMMITS, commits)
}

pub fn command_to_entry(command: &Command) -> EntryData {
    to_entry(COMMAND, command)
}

/// Encodes the entry that sets the log time back.
pub(crate) fn clock_to_entry(timestamp_us: i64) -> EntryData {
    to_entry(CLOCK, &ClockEntry { timestamp_us })
}

/// Encodes the entry that raises the cluster to `feature_version`.
pub(crate) fn feature_version_to_entry(feature_version: u32) -> EntryData {
    to_entry(FEATURE_VERSION, &FeatureVersionEntry { feature_version })
}

/// The changes in the entry with this body. Other kinds of entry have none.
pub(crate) fn changes_of(body: &Bytes) -> Result<Vec<Change>> {
    if body.first() != Some(&COMMITS) {
        return Ok(Vec::new());
    }
    let Changes { mut changes, .. } = decode(body.slice(1..), "an entry with commits")?;
    entry_body::decompress(&mut changes)?;
    Ok(changes)
}

/// Decodes an entry if it has commits. Their deltas may still be compressed.
pub fn commits_of(body: &Bytes) -> Result<Option<Commits>> {
    match body.first() {
        Some(&COMMITS) => decode(body.slice(1..), "an entry with commits").map(Some),
        _ => Ok(None),
    }
}

/// Decodes an entry that is opaque to Raft.
pub fn decode_data(EntryData(data): &EntryData) -> Result<EntryKind> {
    entry_body::decode(data)
}

/// Decodes any entry for the system database.
pub(crate) fn decode_entry(entry: &types::Entry) -> Result<Entry> {
    let position = Position { term: types::term_of(&entry.log_id), index: entry.log_id.index };
    let kind = match &entry.payload {
        Payload::Blank => EntryKind::Blank,
        Payload::Membership(m) => EntryKind::Membership(encode(&membership_to_proto(m))),
        Payload::Normal(data) => decode_data(data)?,
    };
    Ok(Entry { position, kind })
}
