//! Applies entries as a leader would append them.

mod feeds;
mod keys;
mod locks;
mod outboxes;
mod requests;
mod sightings;
mod storage;
mod tokens;

use prost::Message;
use quorumlite_base::statement::ExecuteResult;
use tempfile::TempDir;

use crate::proto::{Command, Commits, Receipt, Receipts, RequestId};
use crate::{Action, CommandResult, Database, Entry, EntryKind, Lookup, Lookups, Position, Writer};

const SECOND: i64 = 1_000_000;
const HOUR: i64 = 3600 * SECOND;

struct Replica {
    database: Database,
    writer: Writer,
    dir: TempDir,
    /// The leader's clock.
    now_us: i64,
    /// The application's database.
    name: &'static str,
    /// How many writes have run.
    runs: i64,
}

impl Replica {
    fn new() -> Replica {
        let dir = tempfile::tempdir().unwrap();
        let (database, writer) = Database::open(dir.path()).unwrap();
        Replica { database, writer, dir, now_us: 1, name: "main", runs: 0 }
    }

    fn reopen(&mut self) {
        self.database.close();
        (self.database, self.writer) = Database::open(self.dir.path()).unwrap();
    }

    fn next(&self) -> u64 {
        self.writer.applied().index() + 1
    }

    fn entry(&self, kind: EntryKind) -> Entry {
        Entry { position: Position { term: 1, index: self.next() }, kind }
    }

    fn apply(&mut self, kind: EntryKind) -> Option<CommandResult> {
        self.writer.apply(self.entry(kind)).unwrap()
    }

    fn commit(&mut self, commits: Commits) {
        let timestamp_us = self.now_us;
        let database = self.name.to_owned();
        self.apply(EntryKind::Commits(Commits { timestamp_us, database, ..commits }));
    }

    /// A receipt from a new client.
    fn receipt(&self) -> Receipt {
        Receipt { id: Some(RequestId::new(self.next().into(), 1, 0)), ..Receipt::default() }
    }

    /// Runs a write that succeeds, unless it has an answer. Its rowid counts the runs.
    fn write(&mut self, receipt: Receipt) -> CommandResult {
        let last_insert_rowid = self.runs + 1;
        let index = self.next();
        self.write_as(
            receipt,
            Ok(vec![ExecuteResult { last_insert_rowid, index, ..Default::default() }]),
        )
    }

    fn write_as(&mut self, mut receipt: Receipt, result: CommandResult) -> CommandResult {
        let result =
            match Lookups::new(&self.database, self.name, self.now_us).add(&receipt).unwrap() {
                Lookup::Answered(answer) => return answer,
                Lookup::Repeated => unreachable!("it is alone in its commit"),
                Lookup::Fails(error) => Err(error),
                Lookup::New => result.inspect(|_| self.runs += 1),
            };
        receipt.set_result(&result, usize::MAX);
        let receipts = Receipts { receipts: vec![receipt], ..Receipts::default() };
        self.commit(Commits { receipts: receipts.encode_to_vec().into(), ..Commits::default() });
        result
    }

    fn command(&mut self, action: Action) -> CommandResult {
        self.command_with(Command { action: Some(action), ..Command::default() })
    }

    fn command_with(&mut self, command: Command) -> CommandResult {
        let command =
            Command { timestamp_us: self.now_us, id: command.id.or(self.receipt().id), ..command };
        self.apply(EntryKind::Command(command.into())).unwrap()
    }
}

fn code<T>(result: quorumlite_base::error::Result<T>) -> String {
    result.err().map_or_else(|| "ok".to_owned(), |error| error.code().as_str().to_owned())
}
