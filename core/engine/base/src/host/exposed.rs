//! Keeps other users from redirecting the file operations of a node that runs as root.
//!
//! A path is **exposed** if a user other than root can change where it leads. That is so for most
//! databases of a server that drops its privileges, because SQLite needs a writable folder. Once
//! [`protect`] has been called, the functions here reach an exposed path one folder at a time. They
//! follow no symbolic link from the first folder on that another user can change, and they enter no
//! data directory that another user has made. Until then, they are the plain operations.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use rustix::fs::{Mode, OFlags};

use super::file_id::FileId;
use super::fork::ForkGuard;
use crate::sync::Mutex;

/// The end of the name of a data directory that has places.
const DATA_DIRECTORY_SUFFIX: &[u8] = b".quorumlite";
const WRITABLE_BY_OTHERS: u32 = 0o022;
const STICKY: u32 = 0o1000;

static IS_ENABLED: AtomicBool = AtomicBool::new(false);
/// The data directories that were root's at the start. A `chown -R` does not make them foreign.
static OWN_DIRECTORIES: Mutex<Vec<FileId>> = Mutex::new(Vec::new());

/// Protects the file operations of this process from now on, if it runs as root and the data
/// directory `dir` is root's or missing. Returns whether it does.
pub fn protect(dir: &Path) -> bool {
    if !rustix::process::geteuid().is_root() {
        return false;
    }
    match dir.symlink_metadata() {
        Ok(found) if found.uid() == 0 => {
            let _no_fork = ForkGuard::new();
            let mut own = OWN_DIRECTORIES.lock();
            if !own.contains(&FileId::from(&found)) {
                own.push(FileId::from(&found));
            }
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        _ => return false,
    }
    IS_ENABLED.store(true, SeqCst);
    true
}

/// Whether this process is protected, and another user can change where the absolute `path` leads.
pub fn is_exposed(path: &Path) -> bool {
    if !IS_ENABLED.load(SeqCst) || !path.is_absolute() {
        return false;
    }
    // From the top, so that nobody can change what has been checked.
    let folders: Vec<_> = path.ancestors().skip(1).collect();
    for (height, folder) in folders.iter().enumerate().rev() {
        let Ok(found) = folder.symlink_metadata() else { return true };
        let is_shared_parent = height == 0 && found.mode() & WRITABLE_BY_OTHERS != 0;
        if others_control(&found) || is_shared_parent && found.is_dir() {
            return true;
        }
    }
    false
}

/// Whether another user can replace what root has put in this folder, or has made this link.
fn others_control(found: &Metadata) -> bool {
    let is_writable = found.mode() & WRITABLE_BY_OTHERS != 0 && found.mode() & STICKY == 0;
    found.uid() != 0 || is_writable && !found.is_symlink()
}

/// Runs `work` with a path of the same entry, whose folder cannot change meanwhile. `work` must not
/// follow a link there.
pub fn in_folder<T>(path: &Path, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    match path.parent().zip(path.file_name()) {
        Some((parent, name)) if is_exposed(path) => {
            let folder = open_folder(parent)?;
            work(&path_of(&folder).join(name))
        }
        _ => work(path),
    }
}

/// Opens a file. If its path is exposed, it must be no link.
pub fn open(path: &Path, options: &OpenOptions) -> io::Result<File> {
    if !is_exposed(path) {
        return options.open(path);
    }
    // Opening a pipe would block.
    let mut options = options.clone();
    options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let file = in_folder(path, |path| options.open(path))?;
    let found = file.metadata()?;
    if found.is_file() && found.nlink() > 1 && !are_hard_links_protected() {
        return Err(refusal(path, "has several names: set the sysctl fs.protected_hardlinks to 1"));
    }
    Ok(file)
}

/// Opens a directory for reading.
pub fn open_dir(path: &Path) -> io::Result<File> {
    if is_exposed(path) { File::open(path_of(&open_folder(path)?)) } else { File::open(path) }
}

/// As [`fs::canonicalize`], for a directory.
pub fn canonicalize_dir(path: &Path) -> io::Result<PathBuf> {
    if is_exposed(path) {
        fs::read_link(path_of(&open_folder(path)?))
    } else {
        fs::canonicalize(path)
    }
}

/// Whether the system lets users make hard links only to files that they may read and write.
pub fn are_hard_links_protected() -> bool {
    fs::read("/proc/sys/fs/protected_hardlinks").is_ok_and(|value| value.starts_with(b"1"))
}

fn open_folder(path: &Path) -> io::Result<File> {
    let open = |folder: &File, name, flags| -> io::Result<File> {
        let flags = flags | OFlags::PATH | OFlags::CLOEXEC;
        let opened: OwnedFd = rustix::fs::openat(folder, name, flags, Mode::empty())?;
        Ok(opened.into())
    };
    let mut folder = File::open("/")?;
    let mut reached = PathBuf::from("/");
    let mut is_controlled = false;
    for name in path.iter().skip(1) {
        reached.push(name);
        let mut entry = open(&folder, name, OFlags::NOFOLLOW)?;
        let mut found = entry.metadata()?;
        if found.is_symlink() {
            if is_controlled || found.uid() != 0 {
                return Err(refusal(&reached, "is a symbolic link: put the real folder there"));
            }
            entry = open(&folder, name, OFlags::DIRECTORY)?;
            found = entry.metadata()?;
        }
        if name.as_encoded_bytes().ends_with(DATA_DIRECTORY_SUFFIX) && !is_own_directory(&found) {
            return Err(refusal(&reached, "is not root's: put the node's data directory back"));
        }
        is_controlled |= others_control(&found);
        folder = entry;
    }
    Ok(folder)
}

fn is_own_directory(found: &Metadata) -> bool {
    let _no_fork = ForkGuard::new();
    found.uid() == 0 || OWN_DIRECTORIES.lock().contains(&FileId::from(found))
}

fn path_of(folder: &File) -> PathBuf {
    format!("/proc/self/fd/{}", folder.as_raw_fd()).into()
}

fn refusal(path: &Path, reason: &str) -> io::Error {
    io::Error::other(format!("another user can change {}, which {reason}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;
    use crate::host::private::{self, Existing};
    use crate::host::{files, system};
    use crate::testing::report_skipped;

    #[test]
    fn no_operation_follows_a_link_that_appears_after_the_path_was_resolved() {
        let home = tempfile::tempdir().unwrap();
        let [theirs, ours] = ["theirs", "ours"].map(|name| home.path().join(name));
        fs::create_dir_all(theirs.join("real")).unwrap();
        fs::create_dir_all(ours.join("folder")).unwrap();
        fs::write(ours.join("file"), "of root").unwrap();
        if chown(&theirs, Some(4321), None).is_err() || !protect(&ours) {
            return report_skipped("the paths that other users can change: needs root");
        }
        symlink(&ours, theirs.join("folder")).unwrap();
        symlink(ours.join("file"), theirs.join("real/file")).unwrap();
        fs::create_dir(theirs.join("app.db.quorumlite")).unwrap();
        chown(theirs.join("app.db.quorumlite"), Some(4321), None).unwrap();

        for name in ["folder/file", "folder/new", "real/file", "app.db.quorumlite/new"] {
            private::create_file(&theirs.join(name), Existing::Keep).expect_err(name);
            open(&theirs.join(name), File::options().read(true)).expect_err(name);
        }
        files::create(&theirs.join("folder/file")).unwrap_err();
        files::create(&theirs.join("real/file")).unwrap();
        let own = theirs.join("real/own");
        files::create(&own).unwrap();
        system::rename(&own, theirs.join("folder/file")).unwrap_err();
        system::rename(theirs.join("folder/file"), &own).unwrap_err();
        system::remove_file(theirs.join("folder/file")).unwrap_err();
        files::remove_dir_all(&theirs.join("folder/folder")).unwrap_err();
        private::create_dir_all(&theirs.join("folder/new")).unwrap_err();
        canonicalize_dir(&theirs.join("folder")).unwrap_err();
        system::remove_file(&own).unwrap();

        assert_eq!(fs::read(ours.join("file")).unwrap(), b"of root");
        assert_eq!(fs::read_dir(&ours).unwrap().count(), 2);
    }
}
