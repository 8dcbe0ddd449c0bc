//! [`Stat`]: what the system says about a file (<https://man7.org/linux/man-pages/man2/statx.2.html>).

use std::ffi::OsStr;
use std::io;
use std::os::fd::AsFd;
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::{AtFlags, FileType, StatxFlags, StatxTimestamp, makedev, statx};
use rustix::io::Errno;

use crate::tree::Kind;

pub(crate) const NANOSECONDS: i64 = 1_000_000_000;
/// The setuid and setgid bits.
const SET_ID: u32 = 0o6000;

/// The times are in nanoseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stat {
    /// `None` for sockets, pipes and devices.
    pub(crate) kind: Option<Kind>,
    pub(crate) mode: u32,
    pub(crate) user: u32,
    pub(crate) group: u32,
    pub(crate) links: u32,
    pub(crate) device: u64,

    pub(crate) inode: u64,
    pub(crate) size: u64,
    /// 0 if the file system does not record it.
    pub(crate) born: i64,
    pub(crate) modified: i64,
    pub(crate) changed: i64,
}

impl Stat {
    /// Describes `name` in `folder`, and not the target of a link. `None` if it does not exist.
    pub(crate) fn at(folder: impl AsFd, name: &OsStr) -> io::Result<Option<Stat>> {
        match Stat::read(folder, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => Ok(None),
            read => Ok(Some(read?)),
        }
    }

    pub(crate) fn of(file: impl AsFd) -> io::Result<Stat> {
        Ok(Stat::read(file, "".as_ref(), AtFlags::EMPTY_PATH)?)
    }

    fn read(folder: impl AsFd, name: &OsStr, flags: AtFlags) -> Result<Stat, Errno> {
        let found = statx(folder, name, flags, StatxFlags::BASIC_STATS | StatxFlags::BTIME)?;
        let has_birth = found.stx_mask & StatxFlags::BTIME.bits() != 0;
        Ok(Stat {
            kind: match FileType::from_raw_mode(found.stx_mode.into()) {
                FileType::Directory => Some(Kind::Folder),
                FileType::RegularFile => Some(Kind::File),
                FileType::Symlink => Some(Kind::Link),
                _ => None,
            },
            mode: u32::from(found.stx_mode) & 0o7777,
            user: found.stx_uid,
            group: found.stx_gid,
            links: found.stx_nlink,
            device: makedev(found.stx_dev_major, found.stx_dev_minor),

            inode: found.stx_ino,
            size: found.stx_size,
            born: if has_birth { nanoseconds(found.stx_btime) } else { 0 },
            modified: nanoseconds(found.stx_mtime),
            changed: nanoseconds(found.stx_ctime),
        })
    }

    /// Whether both describe one file.
    pub(crate) fn is_same_file(&self, other: &Stat) -> bool {
        // A new file often gets the inode of one that was just deleted. A folder is told apart by its
        // watch instead, because overlayfs creates it again at its first change.
        let has_same_birth = self.born == other.born || self.kind == Some(Kind::Folder);
        (self.device, self.inode, self.kind) == (other.device, other.inode, other.kind)
            && has_same_birth
    }

    /// The mode for the other machines.
    pub(crate) fn replicated_mode(&self) -> u32 {
        self.kind.map_or(self.mode, |kind| safe_mode(kind, self.mode))
    }
}

/// `mode` without the bits with which a program runs as its owner. On a folder, setgid only gives
/// new files its group.
pub(crate) fn safe_mode(kind: Kind, mode: u32) -> u32 {
    if kind == Kind::Folder { mode & 0o7777 } else { mode & 0o7777 & !SET_ID }
}

fn nanoseconds(time: StatxTimestamp) -> i64 {
    time.tv_sec.saturating_mul(NANOSECONDS).saturating_add(time.tv_nsec.into())
}

/// The wall clock, in nanoseconds since 1970.
pub(crate) fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as i64
}
