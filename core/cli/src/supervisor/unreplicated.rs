//! Notices a SQLite without the VFS that opens a replicated file for writing, on Linux.
//!
//! The node's lock makes such a write fail, but only with "database is locked", and a new file has
//! no lock yet. So this tells the user why, and makes the node adopt and lock the file. The signs:
//!
//! - A process of the command has the file open for reading and writing. The VFS only reads it.
//! - Somebody has created its rollback journal. That of the VFS is private.
//! - Somebody has closed it and its WAL after opening both for writing. The node also closes the
//!   checksums.
//!
//! The last two come from inotify, and so cover programs that end at once.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use quorumlite::ErrorCode;
use quorumlite::pages::markers::BUSY_EXTENSION;
use quorumlite::pages::{FOLDER, Mount, Options, original_path};
use rustix::fs::OFlags;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use crate::failure::print_error;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The processes are searched in at most this share of the time.
const SEARCH_SHARE: u32 = 200;
const MAX_SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// All programs of a user share the limit on watches.
const MAX_FOLDERS: usize = 2000;

const WAY_OUT: &str = "Start the program with `quorumlite run`. If you did, its SQLite is linked \
                       statically, translated to Go, encrypted or older than 3.32: build the \
                       program with the system's SQLite, load the extension `quorumlite` in it, \
                       or use the HTTP API";

pub struct Watcher {
    mount: Arc<Mount>,
    options: Options,
    /// `None` if the user has reached the limit on inotify instances.
    inotify: Option<OwnedFd>,
    folders: BTreeMap<i32, PathBuf>,
    /// How often each file was closed after writing, since the last call without such an event for
    /// it.
    closes: BTreeMap<PathBuf, u32>,
    /// The databases about which the user has been told, with the programs.
    reported: BTreeMap<String, BTreeSet<String>>,
    /// The reported databases that the node had not locked, so that the program's writes have
    /// succeeded.
    unlocked: BTreeSet<String>,
    /// The markers of the databases that the node itself is opening as such a program would.
    busy: BTreeSet<PathBuf>,
    /// Where the node has moved an unlocked one, because it could not adopt the changes.
    kept: Option<PathBuf>,
}

impl Watcher {
    /// Must precede the start of the command. Blocks.
    pub fn new(mount: Arc<Mount>, options: Options) -> Watcher {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        let mut watcher = Watcher {
            mount: mount.clone(),
            options,
            inotify,
            folders: BTreeMap::new(),
            closes: BTreeMap::new(),
            reported: BTreeMap::new(),
            unlocked: BTreeSet::new(),
            busy: BTreeSet::new(),
            kept: None,
        };
        let folders = mount.places().existing_folders().take(MAX_FOLDERS);
        watcher.watch(mount.dir().join(FOLDER));
        for folder in folders {
            watcher.watch(folder);
        }
        watcher
    }

    /// Watches until `stop` is closed. If it `locks`, a process that is found can no longer write.
    /// If the command `is_brief`, the files of programs that were not found count as its own too,
    /// and are adopted at the end.
    ///
    /// # Errors
    /// Why a file that such a program has written cannot be replicated.
    pub fn run(mut self, locks: bool, is_brief: bool, stop: &Receiver<()>) -> Result<(), String> {
        let mut held = BTreeMap::new();
        let mut next_search = Instant::now();
        while stop.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let known = self.reported.len();
            self.read_events(false);
            let began = Instant::now();
            if began < next_search && self.reported.len() == known {
                continue;
            }
            let writers = self.find_writers();
            next_search = Instant::now() + MAX_SEARCH_INTERVAL.min(began.elapsed() * SEARCH_SHARE);
            for (path, name, program) in writers {
                self.report(&name, &program);
                if is_kept(&path) {
                    return Err(lost_writes(&path));
                } else if locks {
                    // This is repeated, because the node has no lock on a file that is still empty.
                    if let Some(lock) = self.hold(&name)? {
                        held.insert(name, lock);
                    }
                }
            }
        }
        self.read_events(true);
        if !is_brief {
            return Ok(());
        }
        for name in &self.unlocked {
            self.hold(name)?;
        }
        self.read_events(true);
        self.kept.map_or(Ok(()), |path| Err(lost_writes(&path)))
    }

    /// The name of the database that is at `path`, or that was there before the node set the file
    /// aside.
    fn name_of(&self, path: &Path) -> Option<String> {
        self.mount.places().name_of(original_path(path).as_deref().unwrap_or(path))
    }

    /// `None` if the node cannot be asked now.
    fn hold(&self, name: &str) -> Result<Option<impl Sized + use<>>, String> {
        match self.mount.hold(name, self.options.timeout) {
            Err(error) if error.code() == ErrorCode::SQLITE_NOTADB => {
                let path = self.mount.places().paths(name).database;
                Err(format!(
                    "{} is not replicated, because it is encrypted or damaged: remove the key, \
                     leave the file out of --database, or use the HTTP API",
                    path.display()
                ))
            }
            held => Ok(held.ok()),
        }
    }

    fn report(&mut self, name: &str, program: &str) {
        if !self.mount.places().paths(name).checksums.exists() {
            self.unlocked.insert(name.to_owned());
        }
        if self.reported.entry(name.to_owned()).or_default().insert(program.to_owned()) {
            print_error(format_args!(
                "quorumlite: warning: {program} has opened {} for writing without Quorumlite. It \
                 can read, but its writes fail with \"database is locked\", or are not replicated \
                 at once. {WAY_OUT}",
                self.mount.places().paths(name).database.display()
            ));
        }
    }

    fn watch(&mut self, folder: PathBuf) {
        let Some(inotify) = self.inotify.as_ref().filter(|_| self.folders.len() <= MAX_FOLDERS)
        else {
            return;
        };
        let added = inotify::add_watch(
            inotify,
            &folder,
            WatchFlags::CREATE
                | WatchFlags::DELETE
                | WatchFlags::CLOSE_WRITE
                | WatchFlags::MOVED_TO,
        );
        self.folders.extend(added.map(|watch| (watch, folder)));
    }

    /// The node closes a WAL and its checksums a moment apart, so a count is judged one call later.
    fn read_events(&mut self, is_last: bool) {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = Vec::new();
        let Some(inotify) = &self.inotify else { return };
        let mut reader = inotify::Reader::new(inotify, &mut buffer);
        while let Ok(event) = reader.next() {
            match (self.folders.get(&event.wd()), event.file_name()) {
                (Some(folder), Some(file)) => {
                    events.push((folder.join(OsStr::from_bytes(file.to_bytes())), event.events()))
                }
                _ if event.events().contains(ReadFlags::IGNORED) => {
                    _ = self.folders.remove(&event.wd())
                }
                _ => {}
            }
        }
        let mount = self.mount.clone();
        let mut touched = BTreeSet::new();
        let places = mount.places();
        let owner =
            |path: &Path, suffix| places.name_of(Path::new(path.to_str()?.strip_suffix(suffix)?));
        let has_pages = |name: &String| {
            places.paths(name).database.metadata().is_ok_and(|file| file.len() % 512 == 0)
        };
        for (path, flags) in events {
            let is_busy = |suffix| {
                owner(&path, suffix).is_some_and(|name| {
                    self.busy.contains(&places.private_path(&name, BUSY_EXTENSION))
                })
            };
            if !self.busy.is_empty() && ["", "-wal", "-journal"].into_iter().any(is_busy) {
                continue;
            }
            if flags.contains(ReadFlags::DELETE) {
                self.busy.remove(&path);
            } else if path.starts_with(mount.dir())
                && path.extension() == Some(BUSY_EXTENSION.as_ref())
            {
                self.busy.insert(path);
            } else if flags.contains(ReadFlags::CREATE | ReadFlags::ISDIR)
                && places.may_contain(&path)
            {
                self.watch(path);
            } else if let Ok(Some(target)) = places.follow_link(&path) {
                let folder = target.parent().filter(|_| !target.is_dir()).unwrap_or(&target);
                self.watch(folder.to_owned());
            } else if flags.contains(ReadFlags::CREATE) {
                owner(&path, "-journal")
                    .filter(has_pages)
                    .inspect(|name| self.report(name, "a program"));
            } else if is_kept(&path) {
                let is_reported =
                    self.name_of(&path).is_some_and(|name| self.unlocked.contains(&name));
                self.kept = self.kept.take().or(is_reported.then_some(path));
            } else if flags.contains(ReadFlags::CLOSE_WRITE) {
                *self.closes.entry(path.clone()).or_default() += 1;
                touched.insert(path);
            }
        }
        let wals: Vec<_> =
            self.closes.keys().filter_map(|wal| Some((wal.clone(), owner(wal, "-wal")?))).collect();
        for (wal, name) in wals {
            let paths = places.paths(&name);
            let files = [wal, paths.database, paths.checksums];
            if !is_last && files.iter().any(|file| touched.contains(file)) {
                touched.extend(files);
                continue;
            }
            let [wal, database, checksums] =
                files.map(|file| self.closes.get(&file).copied().unwrap_or(0));
            if wal.min(database) > checksums {
                self.report(&name, "a program");
            }
        }
        self.closes.retain(|path, _| touched.contains(path));
    }

    /// The files that descendants of this process have open without the VFS: the path, the name of
    /// the database, and that of the program.
    fn find_writers(&self) -> Vec<(PathBuf, String, String)> {
        let list = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
        let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
        let children = |process: &Path| -> Vec<_> {
            let lists: String =
                list(process.join("task")).map(|task| read(task.path().join("children"))).collect();
            lists.split_whitespace().map(|child| Path::new("/proc").join(child)).collect()
        };
        let mut processes = children(Path::new("/proc/self"));
        let mut found = Vec::new();
        while let Some(process) = processes.pop() {
            processes.extend(children(&process));
            for descriptor in list(process.join("fd")) {
                let Some(path) =
                    fs::read_link(descriptor.path()).ok().filter(|path| path.is_absolute())
                else {
                    continue;
                };
                let Some(name) = self.name_of(&path) else { continue };
                // A folder may have other files that are open for writing.
                let is_database = || {
                    is_kept(&path)
                        || self.reported.contains_key(&name)
                        || Path::new(&format!("{}-wal", path.display())).exists()
                };
                if is_foreign(&read(process.join("fdinfo").join(descriptor.file_name())))
                    && is_database()
                {
                    found.push((path, name, read(process.join("comm")).trim_end().to_owned()));
                }
            }
        }
        found
    }
}

fn is_kept(path: &Path) -> bool {
    original_path(path).is_some()
}

fn lost_writes(kept: &Path) -> String {
    format!(
        "the writes of a program without Quorumlite are not replicated, and are only in {}. \
         {WAY_OUT}",
        kept.display()
    )
}

/// Whether the descriptor that `info` describes is open for reading and writing, and does not
/// belong to a node (<https://man7.org/linux/man-pages/man5/proc_pid_fdinfo.5.html>).
fn is_foreign(info: &str) -> bool {
    let flags = info
        .lines()
        .find_map(|line| u32::from_str_radix(line.strip_prefix("flags:")?.trim(), 8).ok());
    flags.is_some_and(|flags| flags & OFlags::RDWR.bits() != 0) && !info.contains("OFDLCK")
}
