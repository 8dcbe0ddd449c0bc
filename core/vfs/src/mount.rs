//! [`Mount`]: the places of one node, as the VFS of a process sees them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::per_process::PerProcess;
use quorumlite_base::sync::{Mutex, RwLock};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Opened, Supervise};
use quorumlite_pages::{Paths, Places, Reader, SharedMemory};

use crate::client::Client;
use crate::link::{Connector, socket_connector};

/// Names the data directory of the node for the processes under `quorumlite run`.
const DIRECTORY_VARIABLE: &str = "QUORUMLITE_PAGES";
/// Has the [`Options`], separated by spaces.
const OPTIONS_VARIABLE: &str = "QUORUMLITE_PAGES_OPTIONS";

static MOUNTS: RwLock<Vec<Arc<Mount>>> = RwLock::new(Vec::new());

/// How the connections of a process use the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// The longest wait for other nodes, or for a new process to take the node over.
    pub timeout: Duration,
    /// What a read transaction must include. `None` and `Session` read the files as they are.
    pub consistency: Consistency,
    /// Whether the write lock passes on before a commit is durable, so that commits share a sync.
    pub early_unlock: bool,
    /// If set, commits fail once this is no longer the active instance of the application.
    pub fence: Option<i64>,
}

/// Sends the databases in some places to one node.
pub struct Mount {
    pub(crate) places: Places,
    pub(crate) options: Options,
    pub(crate) connector: Connector,
    cache: PerProcess<Mutex<Cache>>,
}

/// What the connections of a process share, to save descriptors.
#[derive(Default)]
struct Cache {
    memory: Option<Arc<SharedMemory>>,
    /// By the database's path, with the epoch in which it was opened.
    readers: BTreeMap<PathBuf, (u64, Weak<Reader>)>,
}

/// While this lives, the node takes deleted and replaced files for the work of the application.
pub struct Supervision(Arc<Mount>, Client);

impl Mount {
    /// A mount for the node in another process, or behind `connector`.
    pub fn new(places: Places, options: Options, connector: Option<Connector>) -> Arc<Mount> {
        let connector = connector.unwrap_or_else(|| socket_connector(places.dir().to_owned()));
        Arc::new(Mount { places, options, connector, cache: PerProcess::new() })
    }

    /// Makes the VFS use this for files that are opened from now on, in place of any earlier mount of
    /// the same data directory.
    pub fn install(self: &Arc<Self>) {
        let mut mounts = MOUNTS.write();
        mounts.retain(|other| other.places.dir() != self.places.dir());
        mounts.push(self.clone());
    }

    /// The environment variables with which the extension installs this mount in another process.
    pub fn variables(&self) -> [(&'static str, OsString); 2] {
        let Options { timeout, consistency, early_unlock, fence } = self.options;
        let fence = fence.map_or("-".to_owned(), |fence| fence.to_string());
        let options =
            format!("{} {} {early_unlock} {fence}", timeout.as_millis(), consistency.as_str());
        [(DIRECTORY_VARIABLE, self.places.dir().into()), (OPTIONS_VARIABLE, options.into())]
    }

    /// The inverse of [`Mount::variables`].
    pub(crate) fn from_environment() -> Result<Arc<Mount>> {
        let parse = || {
            let text = std::env::var(OPTIONS_VARIABLE).ok()?;
            let mut words = text.split(' ');
            let options = Options {
                timeout: Duration::from_millis(words.next()?.parse().ok()?),
                consistency: words.next()?.parse().ok()?,
                early_unlock: words.next()?.parse().ok()?,
                fence: words.next()?.parse().ok(),
            };
            Some((Places::load(Path::new(&std::env::var_os(DIRECTORY_VARIABLE)?)), options))
        };
        match parse() {
            Some((Ok(places), options)) if !places.is_empty() => {
                Ok(Mount::new(places, options, None))
            }
            Some((Err(error), _)) => Err(error),
            _ => Err(Error::config(
                "CONFIG_DATABASES",
                "the extension has found no node: start this program with `quorumlite run --pages`",
            )),
        }
    }

    /// Waits until this node and the other members have adopted the files that were in their places.
    ///
    /// # Errors
    /// The node cannot be reached, or a file was not adopted.
    pub fn adopt_files(self: &Arc<Self>) -> Result<()> {
        Supervision(self.clone(), Client::default()).send(false, true)
    }

    /// Makes the node adopt the new files in its places, and waits for that. If `is_active`, the
    /// application runs here until the supervision is dropped. The result is as that of
    /// [`Mount::adopt_files`].
    pub fn supervise(self: &Arc<Self>, is_active: bool) -> (Supervision, Result<()>) {
        let mut supervision = Supervision(self.clone(), Client::default());
        let result = supervision.send(is_active, false);
        (supervision, result)
    }

    /// The mount and the name of the database at `path`, which must be resolved.
    pub(crate) fn find(path: &Path) -> Option<(Arc<Mount>, String)> {
        MOUNTS
            .read()
            .iter()
            .find_map(|mount| Some((mount.places.name_of(path)?, mount)))
            .map(|(name, mount)| (mount.clone(), name))
    }

    /// The shared memory of the node that has sent `opened`.
    pub(crate) fn memory(&self, opened: &Opened) -> Result<Arc<SharedMemory>> {
        let known = self.cache.get().lock().memory.clone();
        if let Some(memory) = known.filter(|memory| memory.owner() == opened.owner) {
            return Ok(memory);
        }
        let memory = Arc::new(SharedMemory::open(self.places.dir())?);
        self.cache.get().lock().memory = Some(memory.clone());
        Ok(memory)
    }

    /// A reader of the files that `opened` describes, to be cloned.
    pub(crate) fn reader(&self, paths: &Paths, opened: &Opened) -> Result<Arc<Reader>> {
        let known = self.cache.get().lock().readers.get(&paths.database).cloned();
        if let Some(reader) = known.filter(|it| it.0 == opened.epoch).and_then(|it| it.1.upgrade())
        {
            return Ok(reader);
        }
        let reader = Arc::new(Reader::open(paths)?);
        let readers = &mut self.cache.get().lock().readers;
        if readers.len().is_power_of_two() {
            readers.retain(|_, (_, reader)| reader.strong_count() > 0);
        }
        readers.insert(paths.database.clone(), (opened.epoch, Arc::downgrade(&reader)));
        Ok(reader)
    }
}

impl Supervision {
    /// Records what the application has done to the files, and ends the supervision.
    ///
    /// # Errors
    /// As [`Mount::supervise`].
    pub fn finish(mut self) -> Result<()> {
        self.send(false, false)
    }

    fn send(&mut self, is_active: bool, is_first: bool) -> Result<()> {
        self.1.connect(&self.0.connector)?;
        let Options { fence, timeout, .. } = self.0.options;
        self.1.call(Call::Supervise(Supervise { is_active, fence, is_first }), timeout).map(drop)
    }
}
