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
//! The last two come from inotify, and so cover programs that end at once. If such a program is
//! [the application itself](OwnSqlite), it is ended.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::Metadata;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use quorumlite::ErrorCode;
use quorumlite::host::accounts;
use quorumlite::tool::files::markers::BUSY_EXTENSION;
use quorumlite::tool::files::{FOLDER, Mount, Options, Paths, original_path};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use super::command_exit::CommandExit;
use super::own_sqlite::OwnSqlite;
use super::processes::{Processes, Program, Use};
use super::writer_rules::WriterRules;
use crate::failure::print_error;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The processes are searched in at most this share of the time.
const SEARCH_SHARE: u32 = 200;
/// The same when a database that is in doubt has just been opened.
const URGENT_SEARCH_SHARE: u32 = 4;
const MAX_SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// All programs of a user share the limit on watches.
const MAX_FOLDERS: usize = 2000;
/// At the start, this many files are searched for databases.
const MAX_LISTED: usize = 500;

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
    own_sqlite: OwnSqlite,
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
            own_sqlite: OwnSqlite::default(),
        };
        let folders = mount.places().existing_folders().take(MAX_FOLDERS);
        watcher.watch(mount.dir().join(FOLDER));
        for folder in folders {
            watcher.watch(folder);
        }
        // A server may open its database only briefly at its start, and then wait for requests.
        for name in mount.places().list_in_use(MAX_LISTED) {
            watcher.own_sqlite.watch(&name, &wal_of(&mount.places().paths(&name).database));
        }
        watcher
    }

    /// Watches the command that has `exit` until `stop` is closed.
    ///
    /// # Errors
    /// Why a file that such a program has written cannot be replicated.
    pub fn run(
        mut self,
        rules: WriterRules,
        exit: &CommandExit,
        stop: &Receiver<()>,
    ) -> Result<(), String> {
        let WriterRules { locks, is_brief, is_service } = rules;
        let mut held = BTreeMap::new();
        let mut warnings = BTreeSet::new();
        let mut last_read = Instant::now();
        let mut last_search = (Instant::now(), Duration::ZERO);
        loop {
            let (searched, took) = last_search;
            let opening =
                is_service.then(|| self.own_sqlite.await_opening(POLL_INTERVAL)).flatten();
            let pause = if opening.is_some() { Duration::ZERO } else { POLL_INTERVAL };
            if stop.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                break;
            }
            let known = self.reported.len();
            let is_urgent =
                opening == Some(true) && searched.elapsed() >= took * URGENT_SEARCH_SHARE;
            if last_read.elapsed() >= POLL_INTERVAL {
                self.read_events(false);
                last_read = Instant::now();
            }
            let is_due = searched.elapsed() >= MAX_SEARCH_INTERVAL.min(took * SEARCH_SHARE);
            if !is_due && !is_urgent && self.reported.len() == known {
                continue;
            }
            let began = Instant::now();
            let processes = Processes::list(exit);
            let writers = self.find_writers(&processes);
            last_search = (Instant::now(), began.elapsed());
            for (path, name, program) in writers {
                self.report(&name, &program.name);
                let locked = match () {
                    () if is_kept(&path) => Err(lost_writes(&path)),
                    // This is repeated, because the node has no lock on a file that is still empty.
                    () if locks => self.hold(&name),
                    () => Ok(None),
                };
                match locked {
                    Ok(lock) => held.extend(lock.map(|lock| (name, lock))),
                    Err(reason) if !is_service || processes.is_application(&program) => {
                        return Err(reason);
                    }
                    Err(reason) if warnings.insert(reason.clone()) => {
                        print_error(format_args!("quorumlite: warning: {reason}"));
                    }
                    Err(_) => {}
                }
            }
            if let Some((program, name)) =
                self.own_sqlite.verdict(&processes).filter(|_| is_service)
            {
                return Err(cannot_replicate(&program, &self.mount.places().paths(&name).database));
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
        self.own_sqlite.watch(name, &wal_of(&self.mount.places().paths(name).database));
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
            if may_have_guests(&paths) {
                continue;
            }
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

    /// The files that `processes` have open without the VFS: the path, the name of the database, and
    /// the program.
    fn find_writers(&mut self, processes: &Processes) -> Vec<(PathBuf, String, Program)> {
        let mut found = Vec::new();
        for file in processes.files() {
            let Some(name) = self.name_of(file.path) else { continue };
            match file.usage() {
                Use::Quorumlite => self.own_sqlite.note_replicated(file.program(), name),
                // A folder may have other files that are open for writing.
                Use::Writing { is_locked }
                    if is_kept(file.path)
                        || self.reported.contains_key(&name)
                        || wal_of(file.path).exists() =>
                {
                    if is_locked || self.unlocked.contains(&name) {
                        self.own_sqlite.note_writer(file.program(), name.clone());
                    }
                    found.push((file.path.to_owned(), name, file.program()));
                }
                _ => {}
            }
        }
        found
    }
}

/// Whether another user can commit to this replicated database. Its proof is a descriptor for writing,
/// and any reader has one of the WAL, so the two together would look like a writer.
fn may_have_guests(paths: &Paths) -> bool {
    let is_shared = |file: Metadata| file.uid() != 0 || file.mode() & 0o022 != 0;
    accounts::is_root()
        && paths.checksums.exists()
        && paths.database.metadata().is_ok_and(is_shared)
}

fn wal_of(database: &Path) -> PathBuf {
    OsString::from_iter([database.as_os_str(), "-wal".as_ref()]).into()
}

fn cannot_replicate(program: &Program, file: &Path) -> String {
    format!(
        "the application {} has a SQLite of its own, compiled into it or into one of its modules, so \
         its writes to {} would fail or be lost. Build it with the system's SQLite, load the \
         extension `quorumlite` in it, use the HTTP API, or leave that file out of --database. A \
         program that only reads can run without `quorumlite run`",
        program.name,
        file.display()
    )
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
