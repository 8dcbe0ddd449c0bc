//! [`ExternalChange`]: what another program has done to the file of a database.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::host::folder::FileId;

use super::disk::stamp_at;
use crate::checksum_file::Stamp;
use crate::lock_file::LockFile;

/// The file at the path of a database is not the one that this node has left there.
#[derive(Clone)]
pub(super) struct ExternalChange {
    /// Our file. A rename does not change its stamp.
    pub(super) before: Stamp,
    /// The log index of its last commit.
    pub(super) index: u64,
    /// That file, complete, if it was open when it was moved or deleted.
    pub(super) descriptor: Option<Arc<LockFile>>,
    /// This process has seen the sound file, so a power cut is not the cause.
    pub(super) was_observed: bool,
    /// See [`Finding::is_recent`](super::Finding::is_recent).
    pub(super) is_recent: bool,
    /// It has been neither accepted nor rejected, so the log must not undo it.
    pub(super) is_undecided: bool,
    /// This node has begun to commit the change, so a later file at the path is the application's.
    pub(super) is_accepted: bool,
    /// What was last found at the path.
    pub(super) found: Option<Stamp>,
    /// When that was first found.
    pub(super) found_since: Instant,
}

impl ExternalChange {
    /// Our file, if it is open and nobody has written to it since.
    pub(super) fn previous_file(&self) -> Option<&LockFile> {
        let file = self.descriptor.as_deref()?;
        self.before.describes(Stamp::of(file).ok()?).then_some(file)
    }

    /// Whether our file is at `path`. Only an open descriptor keeps its inode from being reused.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        match &self.descriptor {
            Some(file) => FileId::of_target(path).is_ok_and(|found| file.id().ok() == Some(found)),
            None => stamp_at(path).is_some_and(|found| self.before.describes(found)),
        }
    }

    /// Whether `path` has another file, as opposed to ours with other content.
    pub(super) fn has_other_file(&self, path: &Path) -> bool {
        Stamp::at(path).is_some_and(|found| found.inode() != self.before.inode())
    }
}
