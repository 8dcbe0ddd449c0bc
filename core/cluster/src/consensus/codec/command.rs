//! Conversions of commands, with their idempotency keys and transaction steps.

use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{Command, Key, Observed, RecordedCalls, Step, StepKind};

use super::message::malformed;
use super::value::{statements_from_proto, value_from_proto, value_to_proto};
use crate::proto;

/// A client id from its 16 bytes.
pub(crate) fn client_from_bytes(bytes: &[u8]) -> Result<u128> {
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
    Ok(Command {
        steps: steps_from_proto(&command.steps, statements.len())?,
        key: command.key.as_ref().map(key_from_proto).transpose()?,
        client,
        sequence: command.sequence,
        acked_below: command.acked_below,
        seed: command.seed,
        statements,
    })
}

pub(crate) fn key_to_proto(key: &Key) -> proto::Key {
    proto::Key { name: key.name.to_vec(), request: key.request.to_vec() }
}

fn key_from_proto(key: &proto::Key) -> Result<Key> {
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
    }
}

/// Also checks the nesting of savepoints. SQLite's error for a missing one would count as a node
/// failure.
fn steps_from_proto(steps: &[proto::Step], statements: usize) -> Result<Vec<Step>> {
    let wrong = || malformed("a transaction");
    if !steps.is_empty() && steps.len() != statements {
        return Err(wrong());
    }
    let mut open = 0u64;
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
            Arc::new(RecordedCalls { names: step.functions.clone(), given })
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
        })
    };
    steps.iter().map(from_proto).collect()
}
