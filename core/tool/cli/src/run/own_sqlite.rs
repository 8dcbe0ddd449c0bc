//! [`OwnSqlite`]: decides whether the application itself has a SQLite without the VFS.
//!
//! It cannot work then, so `run` must fail. But a helper or a backup tool with such a SQLite must
//! never stop the service. So all of this must hold:
//!
//! - The program has been seen with the database open for writing, through SQLite.
//! - It is [the application](Processes::is_application), and still runs a moment later.
//! - No program that still runs has been seen using that database through the VFS.
//!
//! A server like Fossil has the file open for only a few milliseconds in each request. So for as long
//! as a database is in doubt, each opening of its WAL makes the watcher look at once.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

use super::processes::{Processes, Program};

/// A command that ends sooner is a tool, whose new files are adopted at its end.
const MIN_LIFETIME: Duration = Duration::from_secs(1);
/// All programs of a user share the limit on watches.
const MAX_WATCHES: usize = 100;

#[derive(Default)]
pub struct OwnSqlite {
    /// Since when each program is known to write to a database without the VFS.
    writers: BTreeMap<(Program, String), Instant>,
    /// The programs that have used each database through the VFS.
    replicated: BTreeMap<String, BTreeSet<Program>>,
    inotify: Option<OwnedFd>,
    /// Of the WALs, by the name of the database.
    watches: BTreeMap<String, i32>,
}

impl OwnSqlite {
    /// Makes [`OwnSqlite::await_opening`] cover the database `name`, which has this `wal`.
    pub fn watch(&mut self, name: &str, wal: &Path) {
        if self.replicated.contains_key(name) || self.watches.len() >= MAX_WATCHES {
            return;
        }
        let flags = CreateFlags::CLOEXEC | CreateFlags::NONBLOCK;
        self.inotify = self.inotify.take().or_else(|| inotify::init(flags).ok());
        if let Some(inotify) = &self.inotify
            && let Ok(watch) = inotify::add_watch(inotify, wal, WatchFlags::OPEN)
        {
            self.watches.insert(name.to_owned(), watch);
        }
    }

    /// Returns true as soon as a watched WAL is opened, or false after `timeout`. Returns `None` at
    /// once if none is watched.
    pub fn await_opening(&self, timeout: Duration) -> Option<bool> {
        let inotify = self.inotify.as_ref().filter(|_| !self.watches.is_empty())?;
        _ = poll(&mut [PollFd::new(inotify, PollFlags::IN)], Some(&timeout.try_into().ok()?));
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        Some(std::iter::from_fn(|| events.next().ok().map(drop)).count() > 0)
    }

    /// Records that `program` uses the database `name` through the VFS.
    pub fn note_replicated(&mut self, program: Program, name: String) {
        if let Some((inotify, watch)) = self.inotify.as_ref().zip(self.watches.remove(&name)) {
            _ = inotify::remove_watch(inotify, watch);
        }
        self.replicated.entry(name).or_default().insert(program);
    }

    /// Records that the SQLite of `program` has the database `name` open for writing.
    pub fn note_writer(&mut self, program: Program, name: String) {
        self.writers.entry((program, name)).or_insert_with(Instant::now);
    }

    /// The application and the name of the database, if it has a SQLite of its own for that.
    pub fn verdict(&mut self, processes: &Processes) -> Option<(Program, String)> {
        // A migration that has ended says nothing about the server that follows it.
        self.replicated.retain(|_, programs| {
            programs.retain(|program| processes.is_running(program));
            !programs.is_empty()
        });
        self.writers.retain(|(program, name), _| {
            processes.is_running(program) && !self.replicated.contains_key(name)
        });
        let lasting = self.writers.iter().filter(|(_, since)| since.elapsed() >= MIN_LIFETIME);
        lasting
            .map(|(writer, _)| writer)
            .find(|(program, _)| processes.is_application(program))
            .cloned()
    }
}
