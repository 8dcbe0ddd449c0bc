//! [`Mounts`]: notices a volume that is mounted or unmounted in or above the folders.
//!
//! inotify reports neither in all cases. The application would then write files that have no watch,
//! and those on the volume would look deleted. The source is `/proc/self/mountinfo`
//! (<https://man7.org/linux/man-pages/man5/proc_pid_mountinfo.5.html>).

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::selection::{Folder, Selection};

/// The path of a mount, and its ID and device.
type Mount = (PathBuf, Vec<u8>);

pub(crate) struct Mounts {
    table: File,
    selection: Arc<Selection>,
    /// Those that concern the folders.
    known: BTreeSet<Mount>,
}

impl Mounts {
    pub(crate) fn open(selection: Arc<Selection>) -> io::Result<Mounts> {
        let table = File::open("/proc/self/mountinfo")?;
        let mut mounts = Mounts { table, selection, known: BTreeSet::new() };
        mounts.known = mounts.read()?;
        Ok(mounts)
    }

    /// The path of a mount that has come or gone since the last call. This uses no disk, and usually
    /// takes one system call.
    pub(crate) fn find_change(&mut self) -> Option<PathBuf> {
        let mut sources = [PollFd::new(&self.table, PollFlags::PRI)];
        poll(&mut sources, Some(&Timespec::default())).ok().filter(|ready| *ready > 0)?;
        let current = self.read().ok()?;
        current.symmetric_difference(&self.known).next().map(|(path, _)| path.clone())
    }

    fn read(&mut self) -> io::Result<BTreeSet<Mount>> {
        let mut text = Vec::new();
        self.table.rewind()?;
        self.table.read_to_end(&mut text)?;
        let mounts = text.split(|byte| *byte == b'\n').filter_map(parse);
        Ok(mounts.filter(|(path, _)| self.matters(path)).collect())
    }

    fn matters(&self, path: &Path) -> bool {
        let concerns = |folder: &Folder| {
            let mut within = path.ancestors().take_while(|above| above.starts_with(&folder.path));
            let is_excluded = within.any(|above| self.selection.is_excluded(above));
            folder.path.starts_with(path) || path.starts_with(&folder.path) && !is_excluded
        };
        self.selection.folders.iter().any(concerns)
    }
}

fn parse(line: &[u8]) -> Option<Mount> {
    let fields: Vec<_> = line.split(|byte| *byte == b' ').collect();
    let [id, _parent, device, _root, escaped, ..] = fields[..] else { return None };
    // A backslash begins a byte in three octal digits.
    let mut parts = escaped.split(|byte| *byte == b'\\');
    let mut path = parts.next()?.to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(3)?;
        path.push(u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok()?);
        path.extend(rest);
    }
    Some((OsString::from_vec(path).into(), [id, device].join(&b' ')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_have_spaces() {
        let (path, _) = parse(br"36 35 98:0 / /srv/my\040files rw - ext4 /dev/vdb rw").unwrap();
        assert_eq!(path, Path::new("/srv/my files"));
    }
}
