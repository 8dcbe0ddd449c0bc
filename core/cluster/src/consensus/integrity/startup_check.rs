//! The startup consistency check of a node's identity file, log and database.
//!
//! All three carry the directory ID. The log must also continue where the database ends, with the
//! same entry at that index. A part that was copied or restored alone fails one of these checks.

use std::io;
use std::sync::mpsc;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk;
use quorumlite_base::host::disk::Cause;
use quorumlite_log::{Done, Log, LogPosition};
use quorumlite_system::{Applied, Database, Writer};

use crate::consensus::member::DirectoryId;
use crate::random::random_id;

/// Runs the checks, marks the log as in use and returns the directory ID. Assigns an ID durably if
/// an older version stored none. Blocks.
///
/// # Errors
/// `Corruption` (`CORRUPTION_STARTUP_CHECK`) on a mismatch, `Unavailable` if the disk fails.
pub(crate) fn establish(
    directory: Option<DirectoryId>,
    log: &Log,
    database: &Database,
    writer: &mut Writer,
) -> Result<DirectoryId> {
    let applied = writer.applied().clone();
    check_owners(directory, log, writer.owner(), &applied)?;
    check_positions(log, &applied)?;
    let id = match directory.or(log.owner()).or(writer.owner()) {
        Some(id) => id,
        None => random_id()?,
    };
    if writer.owner() != Some(id) {
        writer.set_owner(id);
    }
    if directory.is_none() || gap(log, &applied).is_some() {
        // The database must be durable before the ID is stored or the log is purged.
        database.flush()?;
    }
    close_gap(log, &applied)?;
    // This also clears the log's clean-shutdown mark.
    if log.owner() != Some(id) || log.was_closed() {
        durable(|done| log.save_owner(id, done))?;
    }
    Ok(id)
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
pub(crate) fn check_owners(
    directory: Option<DirectoryId>,
    log: &Log,
    database: Option<DirectoryId>,
    applied: &Applied,
) -> Result<()> {
    // An empty database may be new, or may have lost its owner in a power cut.
    let database = database.or_else(|| applied.position.is_none().then_some(directory)?);
    let sound = match directory {
        Some(id) => log.owner() == Some(id) && database == Some(id),
        // An older directory has no ID. The log and database may have one, but not different ones.
        None => log.owner().is_none() || database.is_none() || log.owner() == database,
    };
    if sound {
        return Ok(());
    }
    let which = match directory {
        Some(id) if log.owner() == Some(id) => "the database belongs to another directory",
        Some(id) if database == Some(id) => "the log belongs to another directory",
        Some(_) if log.owner() == database => "the identity file belongs to another directory",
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
    // An older version may have closed a log with such a gap.
    if last < end.index && log.was_closed() && log.owner().is_some() {
        return Err(mismatch(format!(
            "the database has applied entries up to {}, and the log, which was closed, ends at {last}",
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
pub(crate) fn older_identity() -> Error {
    mismatch("the identity file was written before the node had a cluster")
}

pub(crate) fn mismatch(what: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "CORRUPTION_STARTUP_CHECK",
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
            ErrorKind::Unavailable,
            "STORAGE_FAILED",
            format!("the log cannot be read: {e}; {}, then open the node again", cause.advice()),
        )
        .with_retryable(false)
    })
}

/// Waits until a change of the log is on disk.
pub(crate) fn durable(start: impl FnOnce(Done) -> io::Result<()>) -> Result<()> {
    let (tx, rx) = mpsc::channel();
    let done: Done = Box::new(move |result| {
        let _ = tx.send(result);
    });
    start(done).map_err(|e| read_error(&e))?;
    match rx.recv() {
        Ok(result) => result.map_err(|e| read_error(&e)),
        Err(_) => Err(Error::closed()),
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

        fn establish(&mut self, directory: Option<DirectoryId>) -> Result<DirectoryId> {
            establish(directory, &self.log, &self.database, &mut self.writer)
        }

        fn append(&self, index: u64) {
            let record = Record { term: 1, index, payload: Default::default() };
            durable(|done| self.log.append(vec![record], done)).unwrap();
        }

        fn apply(&mut self, index: u64) {
            let entry = Entry { position: Position { term: 1, index }, kind: EntryKind::Blank };
            self.writer.apply(vec![entry]).unwrap();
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
    fn an_older_directory_is_given_its_id_when_it_opens() {
        let mut node = Node::open(tempfile::tempdir().unwrap(), None);
        node.append(1);
        // An older version could close the log like this.
        (1..=2).for_each(|index| node.apply(index));
        let mut node = node.reopen(None);
        assert_eq!((node.log.owner(), node.writer.owner()), (None, None));
        let id = node.establish(None).unwrap();
        // If the identity file was not updated, a second run gives the same ID.
        let mut node = node.reopen(None);
        assert_eq!(node.establish(None).unwrap(), id);
        let mut node = node.reopen(Some(id));
        assert_eq!((node.log.owner(), node.writer.owner()), (Some(id), Some(id)));
        assert_eq!(node.establish(Some(id)).unwrap(), id);
        assert_eq!(node.establish(Some([7; 16])).unwrap_err().code(), "CORRUPTION_STARTUP_CHECK");
    }

    #[test]
    fn only_a_crash_may_leave_a_log_that_ends_before_the_database() {
        let id = Some([1; 16]);
        let mut node = Node::open(tempfile::tempdir().unwrap(), id);
        node.establish(id).unwrap();
        node.append(1);
        (1..=2).for_each(|index| node.apply(index));
        // Simulate a crash: do not close the log.
        node.log.set_failed(&io::Error::other("the process ends"));
        let mut node = node.reopen(id);
        node.establish(id).unwrap();
        assert_eq!(node.log.state().last, Some(LogPosition { term: 1, index: 2 }));
        node.apply(3);
        let mut node = node.reopen(id);
        assert_eq!(node.establish(id).unwrap_err().code(), "CORRUPTION_STARTUP_CHECK");
    }
}
