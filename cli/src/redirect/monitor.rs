//! Warns about named files that are not redirected.
//!
//! Only the process that first names a file monitors it. It looks at the file system, so it also
//! notices what other processes and unknown drivers do.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use quorumlite::Result;
use quorumlite::host::{file_stamp, spawn_thread};

use crate::failure::print_error;
use crate::paths;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long a running application may take to connect before the warning.
const CONNECT_WAIT: Duration = Duration::from_secs(60);

static FILES: Mutex<Vec<Monitored>> = Mutex::new(Vec::new());

struct Monitored {
    file: PathBuf,
    /// A forked child inherits the list.
    pid: u32,
    stamp: String,
    is_written: bool,
    /// Since when the application should connect, and the [`last_redirect`] at that time.
    expected: Option<(Instant, Option<SystemTime>)>,
}

/// Monitors `files` until the process exits.
pub fn start(files: Vec<PathBuf>) -> Result<()> {
    let pid = std::process::id();
    let mut all = FILES.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|monitored| monitored.pid == pid);
    if all.is_empty() {
        spawn_thread("redirect", || {
            loop {
                std::thread::sleep(POLL_INTERVAL);
                check_all(CONNECT_WAIT);
            }
        })?;
    }
    all.extend(files.into_iter().map(|file| Monitored {
        pid,
        stamp: file_stamp(&file),
        is_written: false,
        expected: None,
        file,
    }));
    Ok(())
}

/// Sets whether an application has just started, and should connect to its files soon. One that is
/// waiting on a standby or has failed has another reason for not connecting.
pub fn expect_connections(expects: bool) {
    for monitored in FILES.lock().unwrap_or_else(PoisonError::into_inner).iter_mut() {
        monitored.expected = expects.then(|| (Instant::now(), last_redirect(&monitored.file)));
    }
}

/// Prints the remaining warnings on standard error. Call it only in a process that has itself
/// called [`install`](super::install).
pub fn finish() {
    check_all(Duration::ZERO);
}

fn check_all(connect_wait: Duration) {
    let mut all = FILES.lock().unwrap_or_else(PoisonError::into_inner);
    for monitored in all.iter_mut().filter(|monitored| monitored.pid == std::process::id()) {
        monitored.check(connect_wait);
    }
}

impl Monitored {
    fn check(&mut self, connect_wait: Duration) {
        let file = self.file.display();
        self.expected.take_if(|(_, before)| *before != last_redirect(&self.file));
        if self.expected.take_if(|(since, _)| since.elapsed() >= connect_wait).is_some() {
            print_error(format_args!(
                "quorumlite: warning: {file} has not been redirected: check that the application \
                 opens this path without an error, with sqlite3, better-sqlite3 or node:sqlite"
            ));
        }
        let stamp = file_stamp(&self.file);
        if !self.is_written && !stamp.is_empty() && stamp != self.stamp {
            self.is_written = true;
            print_error(format_args!(
                "quorumlite: warning: {file} was written as a plain SQLite file, by a program or \
                 driver that is not redirected: those changes are not replicated"
            ));
        }
    }
}

fn last_redirect(file: &Path) -> Option<SystemTime> {
    paths::marker(file).metadata().and_then(|marker| marker.modified()).ok()
}
