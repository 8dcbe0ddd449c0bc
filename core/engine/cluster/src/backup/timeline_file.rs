//! [`TimelineFile`]: records the timeline of a data directory, and reveals that it was copied.
//!
//! A **timeline** is one history of backups, with its own folder in the object store (see
//! [`quorumlite_archive`]). The file names the directory that writes it. If that differs from the
//! directory in which the file is found, this is a copy, unless the writer is known to be gone.
//! [`timeline`](super::timeline) decides whether a copy needs a timeline of its own.
//!
//! The file has one line for each field, in their order. Those for `origin` and `place` may be
//! missing.

use std::fmt;
use std::io::ErrorKind;
use std::path::Path;

use quorumlite_archive::{Marker, Reason, microseconds, related_id};
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::boot;
use quorumlite_base::host::disk::backup_failed;
use sha2::{Digest, Sha256};

use crate::directory::{DataDirectory, hex};

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TimelineFile {
    /// The cluster ID in hexadecimal, which is also the name of the cluster's first timeline.
    pub cluster: String,
    /// The [`TimelineFile::identity_of`] the directory that writes the timeline. Empty until the
    /// directory is first opened with backups.
    pub writer: String,
    /// The start of the timeline, unless it is the cluster's first.
    pub origin: Option<Marker>,
    /// Where the writer was last seen.
    pub place: Option<Place>,
}

/// A path, and the machine on which it has its meaning.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Place {
    machine: String,
    path: String,
}

impl Place {
    const PREFIX: &str = "at ";

    /// `None` if the machine or the path cannot be recorded. Blocks.
    fn of(dir: &Path) -> Option<Place> {
        let boot = Some(boot::id()).filter(|id| !id.is_empty())?;
        // Containers share their host's boot ID, but not its files.
        let host_name = std::fs::read("/proc/sys/kernel/hostname").unwrap_or_default();
        let digest = Sha256::new().chain_update(boot).chain_update(host_name).finalize();
        let path = dir.to_str().filter(|path| !path.contains(char::is_control))?.to_owned();
        Some(Place { machine: hex(&std::array::from_fn(|at| digest[at])), path })
    }

    fn parse(line: &str) -> Option<Place> {
        let (machine, path) = line.strip_prefix(Self::PREFIX)?.split_once(' ')?;
        Some(Place { machine: machine.to_owned(), path: path.to_owned() })
    }
}

impl TimelineFile {
    pub(crate) const NAME: &str = "quorumlite.timeline";

    /// Reads the file in `dir`. A file from another cluster counts as missing. Blocks.
    pub(crate) fn load(dir: &Path, cluster: String) -> Result<TimelineFile> {
        let path = dir.join(Self::NAME);
        let bytes = match std::fs::read(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|e| backup_failed("read", &path, e))?,
        };
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.strip_prefix(cluster.as_str()).unwrap_or_default().lines().skip(1);
        let writer = lines.next().unwrap_or_default().to_owned();
        let origin = lines.clone().next().and_then(Marker::parse);
        Ok(TimelineFile { cluster, writer, origin, place: lines.find_map(Place::parse) })
    }

    /// The same timeline with `dir` as its writer. Blocks.
    pub(crate) fn written_by(&self, dir: &Path) -> TimelineFile {
        TimelineFile { writer: Self::identity_of(dir), place: Place::of(dir), ..self.clone() }
    }

    /// Whether the writer of `self` is another directory than that of `now`, and may still exist.
    /// Only on the writer's own machine can a move be told from a copy. Blocks.
    pub(crate) fn has_other_writer_than(&self, now: &TimelineFile) -> bool {
        if self.writer.is_empty() || self.writer == now.writer {
            return false;
        }
        let Some((old, new)) = self.place.as_ref().zip(now.place.as_ref()) else { return true };
        // Other files at the same path may be a test, while the original is set aside.
        let is_gone = Path::new(&old.path).join("log").try_exists().is_ok_and(|exists| !exists);
        !(old.machine == new.machine && is_gone)
    }

    /// Starts the timeline of a cluster that is recovered from `old` at log `index`, and returns
    /// the new cluster's ID. As after a restore, its backups supersede those of `old`. Blocks.
    pub(crate) fn continue_after_recovery(
        directory: &DataDirectory,
        old: &[u8; 16],
        index: u64,
    ) -> Result<[u8; 16]> {
        let other = Self::load(directory.path(), hex(old))?.timeline().to_owned();
        let id = related_id(&other)?;
        let time = microseconds(env::wall_clock());
        let timeline = hex(&id);
        let reason = Reason::Restore;
        let file = TimelineFile {
            cluster: timeline.clone(),
            writer: Self::identity_of(directory.path()),
            origin: Some(Marker { timeline, reason, other, index, supersedes: time, time }),
            place: Place::of(directory.path()),
        };
        directory.save_file(Self::NAME, &file.to_string(), true).map(|()| id)
    }

    /// The inode and birth time of the log's folder, which survive a rename or a remount but not a
    /// copy. Unavailable parts are 0. Blocks.
    pub(crate) fn identity_of(dir: &Path) -> String {
        let metadata = std::fs::metadata(dir.join("log")).ok();
        #[cfg(unix)]
        let inode = metadata.as_ref().map_or(0, std::os::unix::fs::MetadataExt::ino);
        #[cfg(not(unix))]
        let inode = 0;
        let born = metadata.and_then(|found| found.created().ok()).map_or(0, microseconds);
        format!("{inode} {born}")
    }

    /// The name of the timeline's folder.
    pub(crate) fn timeline(&self) -> &str {
        self.origin.as_ref().map_or(self.cluster.as_str(), |origin| origin.timeline.as_str())
    }
}

impl fmt::Display for TimelineFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n{}", self.cluster, self.writer)?;
        if let Some(origin) = &self.origin {
            writeln!(f, "{origin}")?;
        }
        if let Some(Place { machine, path }) = &self.place {
            writeln!(f, "{}{machine} {path}", Place::PREFIX)?;
        }
        Ok(())
    }
}
