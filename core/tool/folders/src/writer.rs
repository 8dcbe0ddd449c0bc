//! [`Writer`]: puts entries of the database on the disk.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;

use quorumlite::tool::files::RESERVED_SUFFIX;
use quorumlite_base::error::Result;
use rustix::fs::{self, AtFlags, Gid, Mode, Timespec, Timestamps, UTIME_OMIT, Uid};
use rustix::io::Errno;

use crate::content::CHUNK_BYTES;
use crate::database::Database;
use crate::directory::{Directory, cannot, path_to};
use crate::owners::Owners;
use crate::stat::{NANOSECONDS, Stat};
use crate::tree::{Entry, Kind};

/// With [`RESERVED_SUFFIX`], ends the name of a file that is not in its place yet.
const TEMPORARY: &str = ".tmp";

/// A name that no replicated file has, and that a later scan deletes. `stem` has only numbers and
/// dashes.
pub(crate) fn temporary_name(stem: impl std::fmt::Display) -> OsString {
    format!("{stem}{TEMPORARY}{RESERVED_SUFFIX}").into()
}

pub(crate) fn is_temporary(name: &OsStr) -> bool {
    let stem = name.to_str().and_then(|name| name.strip_suffix(RESERVED_SUFFIX));
    let numbers = stem.and_then(|stem| stem.strip_suffix(TEMPORARY));
    numbers.is_some_and(|numbers| numbers.split('-').all(|number| number.parse::<u64>().is_ok()))
}

/// It needs an open transaction, so that the chunks are those of the entries.
pub(crate) struct Writer<'a> {
    pub(crate) database: &'a Database,
    pub(crate) owners: &'a mut Owners,
}

impl Writer<'_> {
    /// Creates the file or link `entry` as `name`, which appears only when it is complete. Returns
    /// `None` if something else has taken that name.
    pub(crate) fn create(
        &mut self,
        entry: &Entry,
        parent: &Directory,
        name: &OsStr,
    ) -> Result<Option<Stat>> {
        let path = parent.path.join(name);
        let failed = cannot("write", &path);
        let temporary = temporary_name(entry.id);
        parent.remove_file(&temporary).map_err(&failed)?;
        let mut create = || {
            let handle = if entry.kind == Kind::Link {
                parent
                    .create_link(&temporary, &self.database.target(entry.id)?)
                    .map_err(&failed)?;
                let link = parent.open_link(&temporary).map_err(&failed)?;
                link.ok_or_else(|| failed(Errno::NOENT.into()))?.0
            } else {
                let file = parent.create_file(&temporary).map_err(&failed)?;
                self.write_chunks(entry, &file, 0, &failed)?;
                file.into()
            };
            self.set_metadata(entry, &handle).map_err(&failed)?;
            match parent.rename(&temporary, parent, name) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(None),
                renamed => renamed.and_then(|()| Stat::of(&handle)).map(Some).map_err(&failed),
            }
        };
        let created = create();
        if !matches!(created, Ok(Some(_))) {
            _ = parent.remove_file(&temporary);
        }
        created
    }

    /// Writes the chunks of `entry` from `sequence` on into a `file` that has the earlier ones.
    pub(crate) fn write_chunks(
        &self,
        entry: &Entry,
        file: &File,
        sequence: i64,
        failed: impl Fn(io::Error) -> quorumlite_base::error::Error,
    ) -> Result<()> {
        self.database.read_chunks(entry.id, sequence, |number, bytes| {
            file.write_all_at(bytes, number * CHUNK_BYTES as u64).map_err(&failed)
        })?;
        if sequence > 0 { file.set_len(entry.size).map_err(failed) } else { Ok(()) }
    }

    /// Whether the file `stat` has the mode, the time and the owner of `entry`.
    pub(crate) fn has_metadata(&mut self, entry: &Entry, stat: &Stat) -> bool {
        let (user, group) = self.owners.ids(&entry.owner);
        stat.modified == entry.modified
            && (stat.mode == entry.mode || entry.kind == Kind::Link)
            && user.is_none_or(|user| user == stat.user)
            && group.is_none_or(|group| group == stat.group)
    }

    /// `handle` may be only a reference (`O_PATH`).
    pub(crate) fn set_metadata(&mut self, entry: &Entry, handle: impl AsFd) -> io::Result<()> {
        let (user, group) = self.owners.ids(&entry.owner);
        if user.is_some() || group.is_some() {
            // Root may lack this right in a container, or on some file systems.
            _ = fs::chownat(
                &handle,
                "",
                user.map(Uid::from_raw),
                group.map(Gid::from_raw),
                AtFlags::EMPTY_PATH,
            );
        }
        if entry.kind != Kind::Link {
            set_mode(&handle, entry.mode)?;
        }
        let times = Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
            last_modification: Timespec {
                tv_sec: entry.modified.div_euclid(NANOSECONDS),
                tv_nsec: entry.modified.rem_euclid(NANOSECONDS) as _,
            },
        };
        // This path stands for the open file itself, even if that is a link.
        Ok(fs::utimensat(fs::CWD, path_to(&handle), &times, AtFlags::empty())?)
    }
}

pub(crate) fn set_mode(handle: impl AsFd, mode: u32) -> io::Result<()> {
    Ok(fs::chmod(path_to(&handle), Mode::from_raw_mode(mode))?)
}
