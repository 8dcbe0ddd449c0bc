//! Tells the user once that the application changes files beside its databases, which only `--files`
//! would replicate. It looks at few folders, and may miss some files.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Read;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use quorumlite::tool::files::Places;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::fs::{Mode, OFlags};

use crate::failure::print_error;

/// A file must last from one look to the next, so most temporary ones do not count.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// All programs of a user share the limit on watches.
const MAX_FOLDERS: usize = 200;
/// Limits the delay before the application starts.
const MAX_LISTED: usize = 2000;
/// These have code, and no data.
const CODE_FOLDERS: [&str; 5] = ["__pycache__", "node_modules", ".git", ".venv", ".cache"];
const OWN_ENDINGS: [&str; 4] = [".quorumlite", "-wal", "-shm", "-journal"];
const SQLITE_MAGIC: &[u8] = b"SQLite format 3";

static HAS_REPORTED: AtomicBool = AtomicBool::new(false);

pub struct OtherFiles {
    inotify: OwnedFd,
    folders: BTreeMap<i32, PathBuf>,
}

impl OtherFiles {
    /// Must precede the start of the command. Returns `None` if there is nothing to do. Blocks.
    pub fn watch(places: &Places) -> Option<OtherFiles> {
        if HAS_REPORTED.load(Ordering::Relaxed) {
            return None;
        }
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
        let mut watcher = OtherFiles { inotify, folders: BTreeMap::new() };
        watcher.add_folders(places.path_of("."));
        Some(watcher)
    }

    /// Watches until `stop` is closed, or it has told the user.
    pub fn run(mut self, stop: &Receiver<()>) {
        let mut changed = BTreeSet::new();
        while stop.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let Some(path) = changed.iter().find(|path: &&PathBuf| has_other_data(path)) {
                HAS_REPORTED.store(true, Ordering::Relaxed);
                return print_error(format_args!(
                    "quorumlite: warning: files other than databases are changing, such as {}, and \
                     are not replicated. If the application needs them after a failover, add their \
                     folder with --files",
                    path.display()
                ));
            }
            changed = self.read_events();
        }
    }

    /// Watches `top` and the folders nearest below it. Returns the files in them.
    fn add_folders(&mut self, top: PathBuf) -> Vec<PathBuf> {
        let flags = WatchFlags::CREATE | WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO;
        let mut pending = VecDeque::from([top]);
        let mut files = Vec::new();
        while let Some(folder) = pending.pop_front().filter(|_| self.folders.len() < MAX_FOLDERS) {
            let Ok(watch) = inotify::add_watch(&self.inotify, &folder, flags) else { continue };
            let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
            for entry in entries.take(MAX_LISTED.saturating_sub(files.len())) {
                match entry.file_type() {
                    _ if is_ignored(&entry.file_name()) => {}
                    Ok(kind) if kind.is_dir() => pending.push_back(entry.path()),
                    _ => files.push(entry.path()),
                }
            }
            self.folders.insert(watch, folder);
        }
        files
    }

    /// The files that have changed since the last call.
    fn read_events(&mut self) -> BTreeSet<PathBuf> {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(&self.inotify, &mut buffer);
        let mut files = BTreeSet::new();
        let mut new_folders = Vec::new();
        while let Ok(event) = reader.next() {
            let name = event.file_name().map(|name| OsStr::from_bytes(name.to_bytes()));
            let name = name.filter(|name| !is_ignored(name));
            let Some((folder, name)) = self.folders.get(&event.wd()).zip(name) else { continue };
            if event.events().contains(ReadFlags::ISDIR) {
                new_folders.push(folder.join(name));
            } else {
                files.insert(folder.join(name));
            }
        }
        files.extend(new_folders.into_iter().flat_map(|folder| self.add_folders(folder)));
        files
    }
}

fn is_ignored(name: &OsStr) -> bool {
    let has_ending = |ending: &&str| name.as_bytes().ends_with(ending.as_bytes());
    OWN_ENDINGS.iter().any(has_ending) || CODE_FOLDERS.iter().any(|folder| name == *folder)
}

/// Whether `path` is a file with content, and no database. Other messages cover those.
fn has_other_data(path: &Path) -> bool {
    let read = || {
        // Opening a pipe would block.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let mut beginning = Vec::new();
        file.take(SQLITE_MAGIC.len() as u64).read_to_end(&mut beginning).map(|_| beginning)
    };
    path.symlink_metadata().is_ok_and(|found| found.is_file() && found.len() > 0)
        && read().is_ok_and(|beginning| beginning != SQLITE_MAGIC)
}
