//! [`PersistentId`]: tells a file from its copies, also after a remount or a reboot.

use std::fmt;
use std::fs::File;
use std::io;

use super::folder::FileId;

/// The inode number and birth time of a file. Unlike a [`FileId`] it has no device number, which a
/// remount can change.
#[derive(Debug, Clone, Copy)]
pub struct PersistentId {
    inode: u64,
    /// In nanoseconds since 1970, or 0 if it is unknown.
    birth: u64,
}

impl PersistentId {
    pub fn of(file: &File) -> io::Result<PersistentId> {
        let (_, inode) = FileId::of(file)?.numbers();
        Ok(PersistentId { inode, birth: birth(file).unwrap_or(0) })
    }

    /// The ID of every file on the simulated disk with this number.
    pub fn simulated(disk: u64) -> PersistentId {
        PersistentId { inode: disk, birth: 0 }
    }

    /// Whether both stand for the same file. The birth time decides if both have one: a copy often
    /// gets the inode number of the file that it replaces, and some file systems assign new numbers
    /// at each mount.
    pub fn is_same_file(self, other: PersistentId) -> bool {
        if self.birth != 0 && other.birth != 0 {
            self.birth == other.birth
        } else {
            self.inode == other.inode
        }
    }

    /// The inverse of `to_string`.
    pub fn parse(text: &str) -> Option<PersistentId> {
        let (inode, birth) = text.split_once(' ')?;
        Some(PersistentId { inode: inode.parse().ok()?, birth: birth.parse().ok()? })
    }
}

impl fmt::Display for PersistentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.inode, self.birth)
    }
}

/// `Metadata::created` is not available with every C library.
#[cfg(target_os = "linux")]
fn birth(file: &File) -> Option<u64> {
    use rustix::fs::{AtFlags, StatxFlags, statx};

    let found = statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok()?;
    let is_known = found.stx_mask & StatxFlags::BTIME.bits() != 0;
    let time = is_known.then_some(found.stx_btime)?;
    let seconds = u64::try_from(time.tv_sec).ok()?;
    seconds.checked_mul(1_000_000_000)?.checked_add(time.tv_nsec.into())
}

/// On macOS and Windows a copy can keep the birth time, but inode numbers are not reused.
#[cfg(not(target_os = "linux"))]
fn birth(_file: &File) -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_birth_time_decides_where_it_is_known() {
        let id = |text| PersistentId::parse(text).unwrap();
        for (one, other, is_same) in [
            ("7 100", "7 100", true),
            ("7 100", "7 200", false),
            ("7 100", "8 100", true),
            ("7 100", "7 0", true),
            ("7 0", "8 0", false),
        ] {
            assert_eq!(id(one).is_same_file(id(other)), is_same, "{one} and {other}");
        }
    }
}
