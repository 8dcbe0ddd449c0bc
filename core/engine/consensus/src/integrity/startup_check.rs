//! The startup consistency check of a node's identity file, log and database.
//!
//! All three carry the directory ID. The log must also continue where the database ends, with the
//! same entry at that index. A part that was copied or restored alone fails one of these checks.

use std::io;
use std::path::Path;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::{self, Cause};
use quorumlite_log::{Done, Log, LogPosition};
use quorumlite_pages::Places;
use quorumlite_pages::store::{stored_synced_index, sync_file};
use quorumlite_system::{Applied, Catalog, Database, Writer};
use tokio::sync::oneshot;
use tokio::task::unconstrained;

use crate::codec;
use crate::member::DirectoryId;

/// Runs the checks, and marks the log as in use. Blocks.
///
/// # Errors
/// `Corruption` (`CORRUPTION_DIRECTORY`) on a mismatch, `Unavailable` if the disk fails.
pub(crate) fn establish(
    dir: &Path,
    id: DirectoryId,
    log: &Log,
    database: &Database,
    writer: &mut Writer,
) -> Result<()> {
    let applied = writer.applied().clone();
    check_owners(id, log, writer.owner(), &applied)?;
    check_positions(log, &applied)?;
    if writer.owner() != Some(id) {
        writer.set_owner(id);
    }
    if gap(log, &applied).is_some() {
        // All databases must be durable before the log is purged.
        database.flush()?;
        sync_files(dir, &writer.catalog()?)?;
    }
    close_gap(log, &applied)?;
    // This clears the log's clean-shutdown mark.
    if log.was_closed() {
        durable(|done| log.save_owner(id, done))?;
    }
    Ok(())
}

/// Syncs the files that a killed process may have left with unsynced commits.
fn sync_files(dir: &Path, catalog: &Catalog) -> Result<()> {
    let places = Places::load(dir)?;
    let synced = stored_synced_index(dir);
    for (name, _) in catalog.iter().filter(|(_, state)| state.index > synced) {
        match sync_file(&places, name) {
            Err(error) if error.code() == ErrorCode::StorageFailed => return Err(error),
            // The other nodes have what a short log lacks, so they can repair this file.
            Err(error) => tracing::warn!(%error, "a database was not synced after a crash"),
            Ok(()) => {}
        }
    }
    Ok(())
}

/// Advances a log that ends before the database, as it may after a crash or a snapshot
/// installation. The database must be durable.
pub(crate) fn close_gap(log: &Log, applied: &Applied) -> Result<()> {
    match gap(log, applied) {
        Some(upto) => durable(|done| log.purge(upto, done)),
        None => Ok(()),
    }
}

/// Where the database ends, if the log ends before that.
fn gap(log: &Log, applied: &Applied) -> Option<LogPosition> {
    let end = applied.position?;
    let is_before = log.state().last.is_none_or(|last| last.index < end.index);
    is_before.then_some(LogPosition { term: end.term, index: end.index })
}

/// Checks that the log and the database belong to `directory`.
///
/// # Errors
/// `Corruption` if either belongs to another directory.
pub fn check_owners(
    directory: DirectoryId,
    log: &Log,
    database: Option<DirectoryId>,
    applied: &Applied,
) -> Result<()> {
    // An empty database may be new, or may have lost its owner in a power cut.
    let database = database.or(applied.position.is_none().then_some(directory));
    let which = match (log.owner() == Some(directory), database == Some(directory)) {
        (true, true) => return Ok(()),
        (true, false) => "the database belongs to another directory",
        (false, true) => "the log belongs to another directory",
        _ if log.owner() == database => "the identity file belongs to another directory",
        _ => "they belong to different directories",
    };
    Err(mismatch(which))
}

/// Checks that the log continues where the database ends, with no gap and the same entry there.
/// Only after a crash may the log end earlier, because an entry can be committed and applied before
/// the local log has written it.
///
/// # Errors
/// `Corruption` on a mismatch, or if the log cannot be read.
pub(crate) fn check_positions(log: &Log, applied: &Applied) -> Result<()> {
    let state = log.state();
    let Some(end) = applied.position else {
        return match state.purged {
            Some(purged) => Err(lost_between(0, purged)),
            None => Ok(()),
        };
    };
    if let Some(purged) = state.purged {
        if end.index < purged.index {
            return Err(lost_between(end.index, purged));
        }
        if end.index == purged.index && end.term != purged.term {
            return Err(other_entry(end.index, end.term, purged.term));
        }
    }
    let last = state.last.map_or(0, |last| last.index);

    // The commits of a device with a token are not in its log.
    if last < end.index && log.was_closed() && !has_dialled_out(log) {
        return Err(mismatch(format!(
            "the database has applied entries up to {}, and the log, which was closed, ends at \
             {last}",
            end.index
        )));
    }
    let records = log.read(end.index..end.index + 1, 0).map_err(|e| read_error(&e))?;
    match records.first() {
        Some(record) if record.term != end.term => {
            Err(other_entry(end.index, end.term, record.term))
        }
        _ => Ok(()),
    }
}

/// Whether `log` belongs to a dial-out replica, whose votes name no node.
pub(crate) fn has_dialled_out(log: &Log) -> bool {
    let vote = log.vote().and_then(|vote| codec::decode(vote, "the stored vote").ok());
    vote.is_some_and(|vote: crate::proto::Vote| vote.node_id.is_empty())
}

fn lost_between(applied: u64, purged: LogPosition) -> Error {
    mismatch(format!(
        "the database ends at index {applied}, and the log begins after index {}: the entries in \
         between are lost",
        purged.index
    ))
}

fn other_entry(index: u64, applied: u64, logged: u64) -> Error {
    mismatch(format!(
        "the database has applied entry {index} of term {applied}, the log has one of term {logged}"
    ))
}

/// The error for an identity file without a cluster ID beside a log with members. The ID is always
/// stored first.
pub fn older_identity() -> Error {
    mismatch("the identity file was written before the node had a cluster")
}

pub(crate) fn mismatch(what: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorCode::CorruptionDirectory,
        format!(
            "this node's log and database do not match: {what}. Part of the directory may have \
             been copied or restored separately. To repair this node, move its directory away and \
             let it join the cluster again"
        ),
    )
}

pub(crate) fn read_error(e: &io::Error) -> Error {
    let inner = e.get_ref().and_then(|inner| inner.downcast_ref::<Error>()).cloned();
    let cause = Cause::of(e);
    if inner.is_none() && cause == Cause::TooManyFiles {
        return disk::too_many_files(format!("the log cannot be read: {e}"));
    }
    inner.unwrap_or_else(|| {
        Error::new(
            ErrorCode::StorageFailed,
            format!("the log cannot be read: {e}; {}, then open the node again", cause.advice()),
        )
        .with_retryable(false)
    })
}

/// Waits until a change of the log is on disk.
pub(crate) fn durable(start: impl FnOnce(Done) -> io::Result<()>) -> Result<()> {
    let (tx, rx) = oneshot::channel();
    let done: Done = Box::new(move |result| {
        let _ = tx.send(result);
    });
    start(done).map_err(|e| read_error(&e))?;
    match env::park_until(unconstrained(rx), None, || false) {
        Ok(Ok(result)) => result.map_err(|e| read_error(&e)),
        _ => Err(Error::closed()),
    }
}

#[cfg(test)]
mod tests {
    use quorumlite_log::{LogOptions, Record};
    use quorumlite_system::{Entry, EntryKind, Position};

    use super::*;

    struct Node {
        log: Log,
        database: Database,
        writer: Writer,
        dir: tempfile::TempDir,
    }

    impl Node {
        fn open(dir: tempfile::TempDir, owner: Option<DirectoryId>) -> Node {
            let (database, writer) = Database::open(dir.path()).unwrap();
            let options = LogOptions { owner, ..Default::default() };
            let log = Log::open(&dir.path().join("log"), options).unwrap();
            Node { log, database, writer, dir }
        }

        fn establish(&mut self, directory: Option<DirectoryId>) -> Result<()> {
            establish(
                self.dir.path(),
                directory.unwrap(),
                &self.log,
                &self.database,
                &mut self.writer,
            )
        }

        fn append(&self, index: u64) {
            let record = Record { term: 1, index, payload: Default::default() };
            durable(|done| self.log.append(vec![record], done)).unwrap();
        }

        fn apply(&mut self, index: u64) {
            let entry = Entry { position: Position { term: 1, index }, kind: EntryKind::Blank };
            self.writer.apply(entry).unwrap();
        }

        fn reopen(self, directory: Option<DirectoryId>) -> Node {
            let Node { log, database, writer, dir } = self;
            drop(writer);
            database.close();
            let _ = log.close();
            drop(log);
            Node::open(dir, directory)
        }
    }

    #[test]
    fn only_a_crash_may_leave_a_log_that_ends_before_the_database() {
        let id = Some([1; 16]);
        let mut node = Node::open(tempfile::tempdir().unwrap(), id);
        node.establish(id).unwrap();
        node.append(1);
        for index in 1..=2 {
            node.apply(index);
        }
        // Simulate a crash: do not close the log.
        node.log.set_failed(&io::Error::other("the process ends"));
        let mut node = node.reopen(id);
        node.establish(id).unwrap();
        assert_eq!(node.log.state().last, Some(LogPosition { term: 1, index: 2 }));
        node.apply(3);
        let mut node = node.reopen(id);
        assert_eq!(node.establish(id).unwrap_err().code().as_str(), "CORRUPTION_DIRECTORY");
    }
}
