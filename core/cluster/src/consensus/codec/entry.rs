//! The body of a log entry: one byte for its kind, then a protobuf message.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{Error, Result};
use quorumlite_pages::proto::{Change, Changes, State};
use quorumlite_sqlite::{Catalog, Command, Engine, LoadAction, LoadStep};

use super::command::command_from_proto;
use super::message::{decode, malformed};
use super::raft::{membership_from_proto, membership_to_proto};
use crate::consensus::types::{EntryData, Payload};
use crate::proto;

const ENTRY_BLANK: u8 = 0;
const ENTRY_COMMANDS: u8 = 1;
const ENTRY_MEMBERSHIP: u8 = 2;
const ENTRY_VOID: u8 = 3;
const ENTRY_CLOCK: u8 = 4;
/// Commands that include speculatively executed transactions.
const ENTRY_TRANSACTIONS: u8 = 5;
/// Commands that include idempotency keys, and possibly transactions.
const ENTRY_KEYS: u8 = 6;
const ENTRY_FEATURE_VERSION: u8 = 7;
const ENTRY_LOAD: u8 = 8;
/// Commands of any kind, the first of which has reads that may be left out.
const ENTRY_KNOWN_READS: u8 = 9;
/// Commands that include results of user-defined functions.
const ENTRY_ANSWERS: u8 = 10;
/// Commands that include those of a holder of the write lock.
const ENTRY_LOCKED: u8 = 11;
const ENTRY_ENGINE: u8 = 12;
const ENTRY_PAGES: u8 = 13;
const COMMANDS: [u8; 6] = [
    ENTRY_COMMANDS,
    ENTRY_TRANSACTIONS,
    ENTRY_KEYS,
    ENTRY_KNOWN_READS,
    ENTRY_ANSWERS,
    ENTRY_LOCKED,
];

/// The largest uncompressed chunk of a load, in bytes.
const MAX_CHUNK_BYTES: usize = 1 << 20;
/// With chunks of 256 KiB this exceeds SQLite's largest database.
const MAX_CHUNKS: u64 = 1 << 31;

/// The error for an entry kind from a newer version. No later entry can be applied either.
fn unknown_entry(kind: u8) -> Error {
    Error::config(
        "FORMAT_TOO_NEW",
        format!(
            "the log contains an entry of an unknown kind ({kind}), written by a newer version of \
             Quorumlite. Upgrade this node to match the other members"
        ),
    )
}

/// The body of an entry, as stored in the log and sent to peers.
pub(crate) fn payload_to_bytes(payload: &Payload) -> Bytes {
    match payload {
        Payload::Blank => Bytes::from_static(&[ENTRY_BLANK]),
        // The proposer encodes batches with the tag in front: no copy is made here.
        Payload::Normal(data) => data.0.clone(),
        Payload::Membership(m) => to_entry(ENTRY_MEMBERSHIP, &membership_to_proto(m)).0,
    }
}

/// The entry kinds that are opaque to Raft.
const NORMAL: [u8; 12] = [
    ENTRY_PAGES,
    ENTRY_COMMANDS,
    ENTRY_TRANSACTIONS,
    ENTRY_KEYS,
    ENTRY_VOID,
    ENTRY_CLOCK,
    ENTRY_FEATURE_VERSION,
    ENTRY_ENGINE,
    ENTRY_LOAD,
    ENTRY_KNOWN_READS,
    ENTRY_ANSWERS,
    ENTRY_LOCKED,
];

/// The inverse of [`payload_to_bytes`].
pub fn payload_from_bytes(body: Bytes) -> Result<Payload> {
    match body.first() {
        Some(&ENTRY_BLANK) if body.len() == 1 => Ok(Payload::Blank),
        Some(kind) if NORMAL.contains(kind) => Ok(Payload::Normal(EntryData(body))),
        Some(&ENTRY_MEMBERSHIP) => {
            let message = decode(body.slice(1..), "a membership entry")?;
            Ok(Payload::Membership(membership_from_proto(message)?))
        }
        Some(&kind) if kind > ENTRY_TRANSACTIONS => Err(unknown_entry(kind)),
        _ => Err(malformed("a log entry")),
    }
}

/// Whether this record has identical bytes on every node.
pub(crate) fn is_verbatim(body: &[u8]) -> bool {
    body.first().is_some_and(|kind| NORMAL.contains(kind))
}

/// The kind of the entry that holds `commands`.
pub(crate) fn kind_of<'a>(commands: impl Iterator<Item = &'a Command> + Clone) -> u8 {
    let any = |is: fn(&Command) -> bool| commands.clone().any(is);
    let first = commands.clone().next().map_or(&[][..], |command| &command.steps);
    match () {
        () if any(|command| command.locked.is_some()) => ENTRY_LOCKED,
        () if any(|command| command.steps.iter().any(|step| step.answers.is_some())) => {
            ENTRY_ANSWERS
        }
        () if first.iter().any(|step| step.holds_after.is_some()) => ENTRY_KNOWN_READS,
        () if any(|command| command.key.is_some()) => ENTRY_KEYS,
        () if any(|command| !command.steps.is_empty()) => ENTRY_TRANSACTIONS,
        () => ENTRY_COMMANDS,
    }
}

fn to_entry<M: Message>(kind: u8, message: &M) -> EntryData {
    let mut out = Vec::with_capacity(1 + message.encoded_len());
    out.push(kind);
    // `encode` would compute the length a second time.
    message.encode_raw(&mut out);
    EntryData(out.into())
}

/// Encodes the entry that voids the one at `index`.
pub(crate) fn void_to_entry(index: u64, lacked_space: bool) -> EntryData {
    to_entry(ENTRY_VOID, &proto::VoidEntry { index, lacked_space })
}

/// The index that this entry voids, if any.
pub(crate) fn voided_by(data: &EntryData) -> Result<Option<u64>> {
    if data.0.first() != Some(&ENTRY_VOID) {
        return Ok(None);
    }
    Ok(Some(decode::<proto::VoidEntry>(data.0.slice(1..), "an entry that voids another")?.index))
}

/// Encodes the entry that sets the time of commands back.
pub(crate) fn clock_to_entry(timestamp_us: i64) -> EntryData {
    to_entry(ENTRY_CLOCK, &proto::ClockEntry { timestamp_us })
}

/// Encodes the entry that raises the cluster to `feature_version`.
pub(crate) fn feature_version_to_entry(feature_version: u32) -> EntryData {
    to_entry(ENTRY_FEATURE_VERSION, &proto::FeatureVersionEntry { feature_version })
}

/// Encodes the entry that activates `engine`, and raises the cluster to at least `feature_version`.
pub(crate) fn engine_to_entry(feature_version: u32, engine: Engine) -> EntryData {
    let Engine { id, release } = engine;
    to_entry(ENTRY_ENGINE, &proto::EngineEntry { feature_version, id, release })
}

/// The feature version to which this entry raises the cluster, if any.
pub(crate) fn raised_by(data: &EntryData) -> Option<u32> {
    match data.0.first() {
        // A decoding error is reported when the entry is applied.
        Some(&(ENTRY_FEATURE_VERSION | ENTRY_ENGINE)) => {
            Some(decode::<proto::FeatureVersionEntry>(data.0.slice(1..), "").ok()?.feature_version)
        }
        _ => None,
    }
}

/// Encodes the entry that executes a step of a load.
pub(crate) fn load_to_entry(step: &proto::LoadEntry) -> EntryData {
    to_entry(ENTRY_LOAD, step)
}

pub(crate) fn load_step_to_proto(step: &LoadStep) -> proto::LoadEntry {
    use proto::load_entry::Act;
    let act = match &step.act {
        LoadAction::Store { number, crc, bytes } => {
            Act::Keep(proto::LoadChunk { number: *number, crc: *crc, bytes: bytes.clone() })
        }
        LoadAction::Install { chunks, base, fence } => {
            Act::Install(proto::LoadEnd { chunks: *chunks, base: *base, fence: *fence })
        }
        LoadAction::Vacuum => Act::Vacuum(proto::LoadVacuum {}),
        LoadAction::Abandon => Act::Abandon(proto::LoadAbandoned {}),
    };
    proto::LoadEntry { load: step.load, act: Some(act), timestamp_us: 0 }
}

/// Also validates the step, because every replica must be able to execute it.
pub(crate) fn load_step_from_proto(step: proto::LoadEntry) -> Result<LoadStep> {
    use proto::load_entry::Act;
    let wrong = || malformed("a step of a load");
    let act = match step.act.ok_or_else(wrong)? {
        Act::Keep(part) => {
            let (size, _) = lz4_flex::block::uncompressed_size(&part.bytes).map_err(|_| wrong())?;
            if size > MAX_CHUNK_BYTES || part.number >= MAX_CHUNKS {
                return Err(wrong());
            }
            LoadAction::Store { number: part.number, crc: part.crc, bytes: part.bytes }
        }
        Act::Install(end) if (1..=MAX_CHUNKS).contains(&end.chunks) => {
            LoadAction::Install { chunks: end.chunks, base: end.base, fence: end.fence }
        }
        Act::Install(_) => return Err(wrong()),
        Act::Vacuum(_) => LoadAction::Vacuum,
        Act::Abandon(_) => LoadAction::Abandon,
    };
    Ok(LoadStep { load: step.load, act })
}

/// Whether the entry is the final step of a load, or a VACUUM.
pub(crate) fn installs(data: &EntryData) -> bool {
    use proto::load_entry::Act;
    let step = || decode::<proto::LoadEntry>(data.0.slice(1..), "a step of a load").ok()?.act;
    data.0.first() == Some(&ENTRY_LOAD) && matches!(step(), Some(Act::Install(_) | Act::Vacuum(_)))
}

pub(crate) fn changes_to_entry(changes: &Changes) -> EntryData {
    to_entry(ENTRY_PAGES, changes)
}

/// Whether the entry with this body has pages.
pub(crate) fn is_pages(body: &[u8]) -> bool {
    body.first() == Some(&ENTRY_PAGES)
}

/// The changes in the entry with this body. Other kinds of entry have none.
pub(crate) fn changes_of(body: &Bytes) -> Result<Vec<Change>> {
    match is_pages(body) {
        true => Ok(decode::<Changes>(body.slice(1..), "an entry with pages")?.changes),
        false => Ok(Vec::new()),
    }
}

/// Decodes the states in a catalog.
pub(crate) fn catalog(rows: Catalog) -> Result<Vec<(String, State)>> {
    rows.into_iter().map(|(name, state)| Ok((name, decode(state.into(), "the catalog")?))).collect()
}

/// The entry's timestamp, if its kind has one.
pub(crate) fn time_of(body: &Bytes) -> Option<i64> {
    match *body.first()? {
        ENTRY_LOAD => Some(proto::LoadEntry::decode(body.slice(1..)).ok()?.timestamp_us),
        // These messages start with the same field; the others are skipped.
        kind if kind == ENTRY_CLOCK || kind == ENTRY_PAGES || COMMANDS.contains(&kind) => {
            Some(proto::ClockEntry::decode(body.slice(1..)).ok()?.timestamp_us)
        }
        _ => None,
    }
}

/// The content of an entry that is opaque to Raft.
pub enum Decoded {
    Commands(Batch),
    /// See [`proto::VoidEntry`].
    Void(proto::VoidEntry),
    /// See [`proto::ClockEntry`].
    Clock(i64),
    /// See [`proto::FeatureVersionEntry`].
    FeatureVersion(u32),
    /// See [`proto::EngineEntry`].
    Engine(u32, Engine),
    /// See [`proto::LoadEntry`].
    Load(LoadStep),
    /// The last change of an entry with pages.
    Pages(Change),
}

/// Decodes an entry that is opaque to Raft.
pub(crate) fn decode_entry(data: EntryData) -> Result<Decoded> {
    let body = || data.0.slice(1..);
    Ok(match data.0.first() {
        Some(&ENTRY_VOID) => Decoded::Void(decode(body(), "an entry that voids another")?),
        Some(&ENTRY_CLOCK) => {
            let entry: proto::ClockEntry = decode(body(), "an entry that sets the clock")?;
            Decoded::Clock(entry.timestamp_us)
        }
        Some(&ENTRY_FEATURE_VERSION) => Decoded::FeatureVersion(
            decode::<proto::FeatureVersionEntry>(
                body(),
                "an entry that raises the feature version",
            )?
            .feature_version,
        ),
        Some(&ENTRY_ENGINE) => {
            let entry: proto::EngineEntry = decode(body(), "an entry that sets the engine")?;
            Decoded::Engine(entry.feature_version, Engine { id: entry.id, release: entry.release })
        }
        Some(&ENTRY_LOAD) => {
            Decoded::Load(load_step_from_proto(decode(body(), "a step of a load")?)?)
        }
        Some(&ENTRY_PAGES) => Decoded::Pages(
            changes_of(&data.0)?.pop().ok_or_else(|| malformed("an entry with pages"))?,
        ),
        _ => Decoded::Commands(batch_from_entry(data)?),
    })
}

/// Whether an entry holds commands.
pub(crate) fn is_commands(data: &EntryData) -> bool {
    data.0.first().is_some_and(|kind| COMMANDS.contains(kind))
}

/// Whether applying the entry gives its proposer results.
pub(crate) fn has_results(data: &EntryData) -> bool {
    is_commands(data) || data.0.first() == Some(&ENTRY_LOAD)
}

/// The commands of one log entry.
pub struct Batch {
    pub timestamp_us: i64,
    pub commands: Vec<Command>,
    /// Every replica hashes its content after this entry.
    pub(crate) check_replicas: bool,
}

/// Decodes the commands of one log entry.
pub fn batch_from_entry(data: EntryData) -> Result<Batch> {
    if !is_commands(&data) {
        return Err(malformed("a command entry"));
    }
    let mut body = data.0;
    let batch: proto::CommandBatch = decode(body.split_off(1), "a command entry")?;
    let commands = batch.commands.into_iter().map(command_from_proto).collect::<Result<_>>()?;
    Ok(Batch { timestamp_us: batch.timestamp_us, commands, check_replicas: batch.check_replicas })
}

#[cfg(test)]
mod tests {
    use quorumlite_base::error::ErrorKind;
    use quorumlite_base::statement::{Params, Statement};
    use quorumlite_base::value::Value;
    use quorumlite_sqlite::Key;

    use super::*;
    use crate::consensus::codec::{Proposed, batch_to_entry, key_to_proto, statement_to_proto};

    /// An older version would apply a command and forget its key.
    #[test]
    fn an_entry_with_a_key_has_a_tag_of_its_own() {
        let key = Key { name: [1; 16], request: [2; 16] };
        let plain = proto::Command { client: vec![0; 16], ..Default::default() };
        let keyed = proto::Command { key: Some(key_to_proto(&key)), ..plain.clone() };
        let commands = vec![plain.clone(), keyed];
        let entry = batch_to_entry(&proto::CommandBatch { commands, ..Default::default() });
        assert_eq!(entry.0.first(), Some(&ENTRY_KEYS));
        assert!(is_verbatim(&entry.0) && is_commands(&entry));
        let Ok(Payload::Normal(data)) = payload_from_bytes(entry.0) else { panic!("commands") };
        let commands = batch_from_entry(data).unwrap().commands;
        assert_eq!(commands.iter().map(|c| c.key).collect::<Vec<_>>(), [None, Some(key)]);

        let short = proto::Key { name: vec![1; 15], ..key_to_proto(&key) };
        assert!(Proposed::from_proto(proto::Command { key: Some(short), ..plain }).is_err());
    }

    /// An older version would apply its statements and compare nothing.
    #[test]
    fn an_entry_with_a_transaction_has_a_tag_of_its_own() {
        let command = |steps: Vec<proto::Step>| proto::Command {
            client: vec![0; 16],
            statements: vec![statement_to_proto(&"SELECT 1".into()); steps.len().max(1)],
            steps,
            ..Default::default()
        };
        let speculative = command(vec![proto::Step { rows: vec![7; 16], ..Default::default() }]);
        for (commands, tag) in [
            (vec![command(Vec::new())], ENTRY_COMMANDS),
            (vec![command(Vec::new()), speculative], ENTRY_TRANSACTIONS),
        ] {
            let entry = batch_to_entry(&proto::CommandBatch { commands, ..Default::default() });
            assert_eq!(entry.0.first(), Some(&tag));
            assert!(is_verbatim(&entry.0) && is_commands(&entry));
            let Ok(Payload::Normal(data)) = payload_from_bytes(entry.0) else { panic!("commands") };
            let commands = batch_from_entry(data).unwrap().commands;
            let seen = commands.last().and_then(|c| c.steps.first()).and_then(|s| s.seen.rows);
            assert_eq!(seen, (tag == ENTRY_TRANSACTIONS).then_some([7; 16]));
        }
        // Savepoints must nest, and every statement needs a step.
        let act = |act| proto::Step { act, ..Default::default() };
        assert!(Proposed::from_proto(command(vec![act(1), act(0), act(2)])).is_ok());
        for steps in [vec![act(2)], vec![act(1), act(3), act(2)], vec![act(4)]] {
            assert!(Proposed::from_proto(command(steps)).is_err());
        }
        let short = proto::Command { steps: vec![act(0); 2], ..command(Vec::new()) };
        assert!(Proposed::from_proto(short).is_err());
    }

    /// An entry from a newer version is not corruption.
    #[test]
    fn an_unknown_entry_kind_requires_an_upgrade() {
        let unknown = payload_from_bytes(Bytes::from_static(&[ENTRY_PAGES + 1, 8, 1])).unwrap_err();
        assert_eq!((unknown.kind(), unknown.code()), (ErrorKind::Config, "FORMAT_TOO_NEW"));
        assert!(unknown.message().contains("Upgrade this node"), "{unknown}");
        let empty = payload_from_bytes(Bytes::new()).unwrap_err();
        assert_eq!(empty.code(), "MALFORMED_MESSAGE");
        let raised = feature_version_to_entry(7);
        assert!(is_verbatim(&raised.0) && !is_commands(&raised));
        assert!(matches!(decode_entry(raised), Ok(Decoded::FeatureVersion(7))));
    }

    /// A write within the size limit must fit into a message, or it could not be replicated.
    #[test]
    fn the_encoded_size_of_a_write_is_within_its_estimate() {
        let text = |n: usize| Value::from("x".repeat(n));
        for value in [
            Value::Null,
            Value::Integer(0),
            Value::Integer(-1),
            Value::Real(0.5),
            text(0),
            text(200),
            text(3_000_000),
            Value::Blob(vec![0; 20_000]),
        ] {
            for count in [0, 1, 9] {
                let named = |i: usize| (format!("parameter{i}"), value.clone());
                for params in [
                    Params::Positional(vec![value.clone(); count]),
                    Params::Named((0..count).map(named).collect()),
                ] {
                    let statement = Statement::new("SELECT 1", params);
                    let statements = vec![statement_to_proto(&statement)];
                    let message = proto::Command { statements, ..Default::default() };
                    let counted = statement.size();
                    assert!(message.encoded_len() <= counted, "{count} values: {counted}");
                }
            }
        }
    }
}
