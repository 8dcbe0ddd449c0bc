//! Encodes a [`proto::CommandBatch`] directly from the callers' statements
//! (<https://protobuf.dev/programming-guides/encoding/>).
//!
//! Building the generated message first would copy every SQL text and value, which slows large
//! batches measurably. `fuzz.rs` checks that both encoders produce the same bytes.

use std::sync::Arc;

use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
use quorumlite_sqlite::Command;

use super::command::{client_from_bytes, command_of};
use super::entry::{Batch, kind_of};
use super::value::statements_from_proto;
use crate::consensus::types::EntryData;
use crate::proto;

/// A validated command that is ready to be proposed.
#[derive(Debug, Clone)]
pub struct Proposed {
    /// As every replica decodes it.
    pub(crate) command: Command,
    /// The fields after its statements, encoded. Most commands have none.
    rest: Vec<u8>,
}

impl Proposed {
    /// Validates the command, because every node must decode it once it is in the log.
    pub(crate) fn from_proto(mut command: proto::Command) -> Result<Proposed> {
        let client = client_from_bytes(&std::mem::take(&mut command.client))?;
        let statements = statements_from_proto(std::mem::take(&mut command.statements))?;
        Proposed::new(client, statements, command)
    }

    /// Like [`Proposed::from_proto`], where `command` has neither a client nor statements.
    pub fn new(
        client: u128,
        statements: Arc<[Statement]>,
        command: proto::Command,
    ) -> Result<Proposed> {
        let decoded = command_of(client, statements, &command)?;
        let rest = proto::Command {
            steps: command.steps,
            key: command.key,
            outbox: command.outbox,
            locked: command.locked,
            device: command.device,
            fence: command.fence,
            ..Default::default()
        };
        Ok(Proposed { command: decoded, rest: rest.encode_to_vec() })
    }

    /// The texts of its statements.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> + Clone {
        self.command.statements.iter().map(|statement| statement.sql.as_str())
    }
}

/// The commands of one log entry.
pub(crate) struct ProposedBatch {
    pub(crate) timestamp_us: i64,
    pub(crate) commands: Vec<Proposed>,
    pub(crate) check_replicas: bool,
}

impl ProposedBatch {
    pub(crate) fn to_entry(&self) -> EntryData {
        let mut out = Vec::with_capacity(1 + length(self));
        out.push(kind_of(self.commands.iter().map(|proposed| &proposed.command)));
        self.put(&mut out);
        EntryData(out.into())
    }

    /// The same result as decoding the entry with [`super::batch_from_entry`].
    pub(crate) fn into_batch(self) -> Batch {
        let ProposedBatch { timestamp_us, commands, check_replicas } = self;
        let commands = commands.into_iter().map(|proposed| proposed.command).collect();
        Batch { timestamp_us, commands, check_replicas }
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn from_proto(batch: proto::CommandBatch) -> Result<ProposedBatch> {
        let proto::CommandBatch { timestamp_us, commands, check_replicas } = batch;
        let commands = commands.into_iter().map(Proposed::from_proto).collect::<Result<_>>()?;
        Ok(ProposedBatch { timestamp_us, commands, check_replicas })
    }
}

/// A type that encodes as a protobuf message. Fields with default values are omitted.
trait Fields {
    fn put(&self, out: &mut impl Out);
}

impl Fields for ProposedBatch {
    fn put(&self, out: &mut impl Out) {
        out.number_unless_zero(1, zigzag(self.timestamp_us));
        self.commands.iter().for_each(|command| out.message(2, command));
        out.number_unless_zero(3, self.check_replicas.into());
    }
}

impl Fields for Proposed {
    fn put(&self, out: &mut impl Out) {
        let command = &self.command;
        out.bytes(1, &command.client.to_be_bytes());
        out.number_unless_zero(2, command.sequence);
        out.number_unless_zero(3, command.acked_below);
        if command.seed != 0 {
            out.fixed(4, command.seed);
        }
        command.statements.iter().for_each(|statement| out.message(5, statement));
        out.raw(&self.rest);
    }
}

impl Fields for Statement {
    fn put(&self, out: &mut impl Out) {
        if !self.sql.is_empty() {
            out.bytes(1, self.sql.as_bytes());
        }
        match &self.params {
            Params::Positional(values) => values.iter().for_each(|value| out.message(2, value)),
            Params::Named(values) => {
                values.iter().for_each(|(_, value)| out.message(2, value));
                values.iter().for_each(|(name, _)| out.bytes(3, name.as_bytes()));
                out.number(4, 1);
            }
        }
        out.number_unless_zero(5, self.settings.to_bits().into());
    }
}

impl Fields for Value {
    fn put(&self, out: &mut impl Out) {
        match self {
            Value::Null => {}
            Value::Integer(v) => out.number(1, zigzag(*v)),
            Value::Real(v) => out.fixed(2, v.to_bits()),
            Value::Text(v) => out.bytes(3, v.as_bytes()),
            Value::Blob(v) => out.bytes(4, v),
        }
    }
}

fn zigzag(n: i64) -> u64 {
    ((n << 1) ^ (n >> 63)) as u64
}

fn length(message: &impl Fields) -> usize {
    let mut length = Length(0);
    message.put(&mut length);
    length.0
}

const VARINT: u8 = 0;
const I64: u8 = 1;
const LEN: u8 = 2;

/// A sink for fields with tags below 16.
trait Out: Sized {
    fn raw(&mut self, bytes: &[u8]);
    fn varint(&mut self, n: u64);
    /// Writes the fields of `message`, which total `length` bytes.
    fn content(&mut self, message: &impl Fields, length: usize);

    fn number(&mut self, tag: u8, n: u64) {
        self.raw(&[tag << 3 | VARINT]);
        self.varint(n);
    }

    fn number_unless_zero(&mut self, tag: u8, n: u64) {
        if n != 0 {
            self.number(tag, n);
        }
    }

    fn fixed(&mut self, tag: u8, bits: u64) {
        self.raw(&[tag << 3 | I64]);
        self.raw(&bits.to_le_bytes());
    }

    fn bytes(&mut self, tag: u8, bytes: &[u8]) {
        self.raw(&[tag << 3 | LEN]);
        self.varint(bytes.len() as u64);
        self.raw(bytes);
    }

    fn message(&mut self, tag: u8, message: &impl Fields) {
        let length = length(message);
        self.raw(&[tag << 3 | LEN]);
        self.varint(length as u64);
        self.content(message, length);
    }
}

impl Out for Vec<u8> {
    fn raw(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    fn varint(&mut self, n: u64) {
        encode_varint(n, self);
    }

    fn content(&mut self, message: &impl Fields, _: usize) {
        message.put(self);
    }
}

/// A sink that only counts bytes.
struct Length(usize);

impl Out for Length {
    fn raw(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    fn varint(&mut self, n: u64) {
        self.0 += encoded_len_varint(n);
    }

    fn content(&mut self, _: &impl Fields, length: usize) {
        self.0 += length;
    }
}

/// Encodes the commands of one log entry, as a proposer would.
#[cfg(any(test, feature = "testing"))]
pub fn batch_to_entry(batch: &proto::CommandBatch) -> EntryData {
    ProposedBatch::from_proto(batch.clone()).expect("well formed").to_entry()
}
