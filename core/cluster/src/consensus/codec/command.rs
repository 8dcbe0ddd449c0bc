//! Conversions of commands, with their idempotency keys and transaction steps.

use std::sync::Arc;

use bytes::Bytes;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_base::token::Device;
use quorumlite_sqlite::{
    Chunk, Command, Key, Locked, Observed, OutboxPosition, RecordedCalls, Repeats, Step, StepKind,
};

use super::message::{decode, encode, malformed};
use super::value::{statement_to_proto, statements_from_proto, value_from_proto, value_to_proto};
use crate::proto;

/// A client id from its 16 bytes.
pub fn client_from_bytes(bytes: &[u8]) -> Result<u128> {
    let bytes: [u8; 16] = bytes.try_into().map_err(|_| malformed("a client id"))?;
    Ok(u128::from_be_bytes(bytes))
}

pub(crate) fn command_from_proto(mut command: proto::Command) -> Result<Command> {
    let statements = statements_from_proto(std::mem::take(&mut command.statements))?;
    command_of(client_from_bytes(&command.client)?, statements, &command)
}

/// Builds a command from `client`, `statements` and the other fields of `command`.
pub(crate) fn command_of(
    client: u128,
    statements: Arc<[Statement]>,
    command: &proto::Command,
) -> Result<Command> {
    let is_chunked = command.locked.as_ref().is_some_and(|locked| locked.chunks > 0);
    Ok(Command {
        locked: command.locked.as_ref().map(locked_from_proto),
        steps: steps_from_proto(&command.steps, statements.len(), is_chunked)?,
        key: command.key.as_ref().map(key_from_proto).transpose()?,
        outbox: command.outbox.map(outbox_from_proto),
        device: command.device.as_ref().map(device_from_proto).transpose()?,
        fence: command.fence,
        client,
        sequence: command.sequence,
        acked_below: command.acked_below,
        seed: command.seed,
        statements,
    })
}

fn device_from_proto(device: &proto::Device) -> Result<Box<Device>> {
    let key_hash = device.key_hash[..].try_into().map_err(|_| malformed("a device"))?;
    Ok(Box::new(Device { id: device.id, name: device.name.clone(), key_hash }))
}

fn locked_from_proto(locked: &proto::Locked) -> Box<Locked> {
    let proto::Locked { base, version, chunks, used_steps, chunk } = locked.clone();
    let chunk = (!chunk.is_empty()).then_some(chunk);
    Box::new(Locked { base, version, chunks, used_steps, chunk, decode: decode_chunk })
}

fn outbox_from_proto(position: proto::OutboxPosition) -> Box<OutboxPosition> {
    let proto::OutboxPosition { device, outbox, sequence, previous, .. } = position;
    let epoch = u128::from(position.epoch_ms) << 64 | u128::from(position.epoch_nonce);
    Box::new(OutboxPosition { device, outbox, epoch, sequence, previous })
}

/// A command that has only `statements` and their `steps`.
pub(crate) fn statements_to_proto(statements: &[Statement], steps: &[Step]) -> proto::Command {
    proto::Command {
        statements: statements.iter().map(statement_to_proto).collect(),
        steps: steps.iter().map(step_to_proto).collect(),
        ..Default::default()
    }
}

pub(crate) fn encode_chunk(statements: &[Statement], steps: &[Step]) -> Bytes {
    lz4_flex::block::compress_prepend_size(&encode(&statements_to_proto(statements, steps))).into()
}

fn decode_chunk(bytes: &[u8]) -> Result<Chunk> {
    const WHAT: &str = "a chunk of a transaction";
    /// The size of the largest frame.
    const MAX_BYTES: usize = 32 << 20;
    let sized =
        lz4_flex::block::uncompressed_size(bytes).ok().filter(|(size, _)| *size <= MAX_BYTES);
    let bytes = sized.and_then(|(size, bytes)| lz4_flex::block::decompress(bytes, size).ok());
    let chunk: proto::Command = decode(bytes.ok_or_else(|| malformed(WHAT))?.into(), WHAT)?;
    let steps = steps_from_proto(&chunk.steps, chunk.statements.len(), true)?;
    Ok((statements_from_proto(chunk.statements)?, steps))
}

pub fn key_to_proto(key: &Key) -> proto::Key {
    proto::Key { name: key.name.to_vec(), request: key.request.to_vec() }
}

pub fn key_from_proto(key: &proto::Key) -> Result<Key> {
    match (key.name[..].try_into(), key.request[..].try_into()) {
        (Ok(name), Ok(request)) => Ok(Key { name, request }),
        _ => Err(malformed("an idempotency key")),
    }
}

const STEP_KINDS: [StepKind; 4] =
    [StepKind::Run, StepKind::Savepoint, StepKind::RollBack, StepKind::Release];

pub(crate) fn step_to_proto(step: &Step) -> proto::Step {
    let act = STEP_KINDS.iter().position(|act| *act == step.act).unwrap_or_default();
    let given = step.answers.iter().flat_map(|answers| &answers.given);
    proto::Step {
        functions: step.answers.iter().flat_map(|answers| answers.names.clone()).collect(),
        nondeterministic: step.answers.iter().flat_map(|a| a.nondeterministic.clone()).collect(),
        questions: given.clone().flat_map(|(question, _)| *question).collect(),
        answers: given.map(|(_, value)| value_to_proto(value)).collect(),
        act: act as u32,
        timestamp_us: step.timestamp_us,
        seed: step.seed,
        error: step.seen.error.map(Vec::from).unwrap_or_default(),
        rows: step.seen.rows.map(Vec::from).unwrap_or_default(),
        rows_affected: step.seen.rows_affected,
        last_insert_rowid: step.seen.last_insert_rowid,
        tables: step.tables.clone(),
        holds_after: step.holds_after,
        repeats: step.repeats.0.clone(),
    }
}

/// Also checks the nesting of savepoints, unless an earlier chunk may have opened some.
fn steps_from_proto(
    steps: &[proto::Step],
    statements: usize,
    is_chunked: bool,
) -> Result<Vec<Step>> {
    let wrong = || malformed("a transaction");
    if !steps.is_empty() && steps.len() != statements {
        return Err(wrong());
    }
    let mut open = if is_chunked { steps.len() } else { 0 };
    let from_proto = |step: &proto::Step| {
        let act = STEP_KINDS.get(step.act as usize).copied().ok_or_else(wrong)?;
        open = match act {
            StepKind::Run => open,
            StepKind::Savepoint => open + 1,
            StepKind::RollBack | StepKind::Release => open.checked_sub(1).ok_or_else(wrong)?,
        };
        let digest = |bytes: &[u8]| match bytes {
            [] => Ok(None),
            bytes => bytes.try_into().map(Some).map_err(|_| wrong()),
        };
        let (questions, rest) = step.questions.as_chunks();
        if !rest.is_empty() || questions.len() != step.answers.len() || !questions.is_sorted() {
            return Err(wrong());
        }
        let answers = || {
            let values = step.answers.iter().cloned().map(value_from_proto);
            let given = questions.iter().copied().zip(values).collect();
            Arc::new(RecordedCalls {
                names: step.functions.clone(),
                nondeterministic: step.nondeterministic.clone(),
                given,
            })
        };
        Ok(Step {
            answers: (!step.functions.is_empty()).then(answers),
            act,
            timestamp_us: step.timestamp_us,
            seed: step.seed,
            seen: Observed {
                error: digest(&step.error)?,
                rows: digest(&step.rows)?,
                rows_affected: step.rows_affected,
                last_insert_rowid: step.last_insert_rowid,
            },
            tables: step.tables.clone(),
            holds_after: step.holds_after,
            repeats: Repeats(step.repeats.clone()),
        })
    };
    steps.iter().map(from_proto).collect()
}
