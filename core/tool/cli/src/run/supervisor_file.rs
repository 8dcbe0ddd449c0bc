//! [`SupervisorFile`]: the file by which a `run` shows that it supervises a data directory.
//!
//! Another `run` that finds it locked is a migration or a shell. The supervisor also writes to it,
//! to notice a disk that hangs while the application writes nothing.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorumlite::host::{Existing, create_file, try_lock, unlock};
use tokio::task::JoinHandle;

const NAME: &str = "quorumlite.supervisor";
/// The time between two test writes.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A disk that needs longer for one hangs. The node uses the same limit for its log.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

pub struct SupervisorFile {
    file: File,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_locked: bool,
    is_released: bool,
    /// The last test write, and when it began.
    probe: Option<(Instant, JoinHandle<()>)>,
}

impl SupervisorFile {
    /// Opens the file in the data directory `dir`, without locking it.
    pub fn open(dir: &Path) -> io::Result<Arc<SupervisorFile>> {
        let file = create_file(&dir.join(NAME), Existing::Keep)?;
        Ok(Arc::new(SupervisorFile { file, state: Mutex::default() }))
    }

    /// Locks the file unless another `run` has, or this one has released it. Returns whether this
    /// one holds the lock.
    pub fn try_lock(&self) -> io::Result<bool> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if !state.is_locked && !state.is_released {
            state.is_locked = try_lock(&self.file)?;
        }
        Ok(state.is_locked)
    }

    /// Call this as soon as `run` is told to stop, so that the next one becomes the supervisor.
    pub fn release(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.is_locked = false;
        state.is_released = true;
        _ = unlock(&self.file);
    }

    /// Whether the last test write is overdue. Starts the next one if `probes` and it is due.
    pub fn disk_hangs(self: &Arc<Self>, probes: bool) -> bool {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        match &state.probe {
            Some((began, write)) if !write.is_finished() => return began.elapsed() > PROBE_TIMEOUT,
            Some((began, _)) if began.elapsed() < PROBE_INTERVAL => {}
            _ if !probes => {}
            _ => {
                let this = self.clone();
                // An error is an answer. The node reports a disk that is full or broken.
                let write = tokio::task::spawn_blocking(move || drop(this.write_and_sync()));
                state.probe = Some((Instant::now(), write));
            }
        }
        false
    }

    fn write_and_sync(&self) -> io::Result<()> {
        let mut file = &self.file;
        file.rewind()?;
        file.write_all(b"\n")?;
        quorumlite::host::sync_data(file)
    }
}
