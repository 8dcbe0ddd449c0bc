//! Converts a feed's commits to and from their messages.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::changes::{self, ChangeOp};
use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use quorumlite_cluster::codec::{value_from_proto, value_to_proto};
use quorumlite_cluster::proto;

use super::{Change, ChangedTable, Commit, Commits, to_micros, unexpected};

/// A table's name and columns.
type Table = (Arc<str>, Arc<[String]>);

impl Commits {
    pub(crate) fn new(commits: Vec<changes::Commit>) -> Commits {
        let mut tables = Vec::new();
        let mut numbers = HashMap::<Table, u32>::new();
        let row = |row: Option<Vec<Value>>| row.iter().flatten().map(value_to_proto).collect();
        let mut encode_change = |change: changes::Change| {
            let entry = numbers.entry((change.table, change.columns));
            let table = *entry.or_insert_with_key(|(name, columns)| {
                tables.push(ChangedTable { name: name.to_string(), columns: columns.to_vec() });
                tables.len() as u32 - 1
            });
            Change {
                op: change.op.as_str().to_owned(),
                table,
                before: row(change.before),
                after: row(change.after),
                old_rowid: change.old_rowid,
                new_rowid: change.new_rowid,
                key_changed: change.key_changed,
                sql: change.sql,
            }
        };
        let encode = |commit: changes::Commit| {
            let changes::Commit {
                position,
                index,
                time,
                last,
                snapshot,
                changes,
                database,
                writer,
            } = commit;
            let time_us = to_micros(time.duration_since(UNIX_EPOCH).unwrap_or_default());
            let changes = changes.into_iter().map(&mut encode_change).collect();
            Commit { position, index, time_us, last, snapshot, changes, database, writer }
        };
        let commits = commits.into_iter().map(encode).collect();
        Commits { commits, tables }
    }

    pub(crate) fn into_vec(self) -> Result<Vec<changes::Commit>> {
        let tables: Vec<Table> = self
            .tables
            .into_iter()
            .map(|table| (table.name.into(), table.columns.into()))
            .collect();
        let decode = |commit: Commit| -> Result<changes::Commit> {
            let Commit { position, index, time_us, last, snapshot, changes, database, writer } =
                commit;
            let time = UNIX_EPOCH + Duration::from_micros(time_us);
            let changes = changes.into_iter().map(|change| decode_change(change, &tables));
            let changes = changes.collect::<Option<_>>().ok_or_else(unexpected)?;
            Ok(changes::Commit { position, index, time, last, snapshot, changes, database, writer })
        };
        self.commits.into_iter().map(decode).collect()
    }
}

fn decode_change(change: Change, tables: &[Table]) -> Option<changes::Change> {
    let op = ChangeOp::from_name(&change.op)?;
    let (table, columns) = tables.get(change.table as usize)?.clone();
    let row = |row: Vec<proto::Value>| {
        (!row.is_empty()).then(|| row.into_iter().map(value_from_proto).collect())
    };
    Some(changes::Change {
        op,
        table,
        columns,
        before: row(change.before),
        after: row(change.after),
        old_rowid: change.old_rowid,
        new_rowid: change.new_rowid,
        key_changed: change.key_changed,
        sql: change.sql,
    })
}
