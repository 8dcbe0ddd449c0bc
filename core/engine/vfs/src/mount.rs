//! [`Mount`]: the places of one node, as the VFS of a process sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use std::{fmt, io};

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::fork::{self, ForkGuard};
use quorumlite_base::host::per_process::PerProcess;
use quorumlite_base::sync::{Mutex, RwLock};
use quorumlite_pages::proto::Opened;
use quorumlite_pages::{Paths, Places, Reader, SharedMemory, is_guest, resolve};

use crate::link::{Connector, Link, connect_socket};
use crate::spares::{Spare, Spares};
use crate::variables::Variables;

/// Names the data directory of the node for the processes under `quorumlite run`.
pub const DIRECTORY_VARIABLE: &str = "QUORUMLITE_VFS";
/// Has the [`Options`], separated by spaces.
const OPTIONS_VARIABLE: &str = "QUORUMLITE_VFS_OPTIONS";
/// Has the [text](Places::to_text) of the places, for a guest, which cannot read their file.
const PLACES_VARIABLE: &str = "QUORUMLITE_VFS_PLACES";

/// This, [`Mount::others`] and [`Mount::linked`] are locked only with a [`ForkGuard`].
static MOUNTS: RwLock<Vec<Weak<Mount>>> = RwLock::new(Vec::new());

/// Set if the extension was loaded without a node. It then looks for one beside each database.
static SEARCHES: AtomicBool = AtomicBool::new(false);

/// How the connections of a process use the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// The longest wait for other nodes, or for a new process to take the node over.
    pub timeout: Duration,
    /// What a read transaction must include. `None` reads the files as they are.
    pub consistency: Consistency,
    /// If set, commits fail once this is no longer the active instance of the application.
    pub fence: Option<i64>,
}

/// Sends the databases in some places to one node.
pub struct Mount {
    pub(crate) places: Places,
    /// The options of a new connection, unless it has the defaults.
    options: OnceLock<Options>,
    environment: Variables,
    /// The databases outside the places that have been asked for, by path.
    others: RwLock<BTreeMap<PathBuf, String>>,
    /// The databases behind links, by real path, so that a transaction need not look at the disk.
    linked: RwLock<BTreeMap<PathBuf, Linked>>,
    cache: PerProcess<Mutex<Cache>>,
    /// The connections, and the results of [`Mount::open`] that are not closed.
    pub(crate) users: AtomicUsize,
    connection_attempts: AtomicUsize,
}

#[derive(Default)]
struct Linked {
    name: String,
    /// Each connection has a clone. Its journals must stay in the VFS even if the link is removed.
    connections: Arc<()>,
}

/// What the connections of a process share, to save descriptors.
#[derive(Default)]
struct Cache {
    /// Reaches the node if it runs in this process.
    local: Option<Arc<Connector>>,
    memory: Option<Arc<SharedMemory>>,
    /// By the database's path, with the epoch in which it was opened.
    readers: BTreeMap<PathBuf, (u64, Weak<Reader>)>,
    /// See [`Mount::is_first_lock`].
    locked: BTreeSet<String>,
    spares: Spares,
}

impl Default for Options {
    fn default() -> Options {
        let timeout = Duration::from_secs(10);
        Options { timeout, consistency: Consistency::Acknowledged, fence: None }
    }
}

impl Options {
    fn overridden_by(mut self, variables: Variables) -> Options {
        self.timeout = variables.timeout.unwrap_or(self.timeout);
        self.consistency = variables.consistency.unwrap_or(self.consistency);
        self
    }
}

/// The text that the environment has, and that `PRAGMA quorumlite_options` takes.
impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Options { timeout, consistency, fence } = self;
        let fence = fence.map_or("-".to_owned(), |fence| fence.to_string());
        // The third field is unused. A library of 0.4 under `run` would otherwise miss its fence.
        write!(f, "{} {} false {fence}", timeout.as_millis(), consistency.as_str())
    }
}

impl FromStr for Options {
    type Err = ();

    fn from_str(text: &str) -> Result<Options, ()> {
        let [timeout, consistency, _, fence] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err(());
        };
        Ok(Options {
            timeout: Duration::from_millis(timeout.parse().map_err(drop)?),
            consistency: consistency.parse().map_err(drop)?,
            fence: fence.parse().ok(),
        })
    }
}

impl Mount {
    /// The mount of the data directory `dir`, which must be canonical. The VFS uses it for as long
    /// as a connection lives, or the result lives and is not [closed](Mount::close).
    ///
    /// # Errors
    /// The places cannot be read, or one of the [`Variables`] is malformed.
    pub fn open(dir: &Path) -> Result<Arc<Mount>> {
        let is_named = std::env::var_os(DIRECTORY_VARIABLE).is_some_and(|named| named == dir);
        let places = match std::env::var(PLACES_VARIABLE) {
            Ok(text) if is_named && is_guest(dir) => Places::from_text(dir, &text)?,
            _ => Places::load(dir)?,
        };
        crate::denials::find_pipe();
        let environment = Variables::read()?;
        let _no_fork = ForkGuard::new();
        let mut mounts = MOUNTS.write();
        mounts.retain(|mount| mount.strong_count() > 0);
        if let Some(mount) =
            mounts.iter().filter_map(Weak::upgrade).find(|mount| mount.places == places)
        {
            mount.users.fetch_add(1, SeqCst);
            return Ok(mount);
        }
        let options = std::env::var(OPTIONS_VARIABLE).ok().filter(|_| is_named);
        let options = options
            .and_then(|text| text.parse::<Options>().ok())
            .map(|options| OnceLock::from(options.overridden_by(environment)))
            .unwrap_or_default();
        let others = RwLock::new(BTreeMap::new());
        let cache = PerProcess::new();
        let linked = RwLock::new(BTreeMap::new());
        let mount = Arc::new(Mount {
            places,
            options,
            environment,
            others,
            linked,
            cache,
            users: 1.into(),
            connection_attempts: 0.into(),
        });
        mounts.insert(0, Arc::downgrade(&mount));
        Ok(mount)
    }

    /// Undoes one [`Mount::open`], so that a closed node's files are plain ones for this process
    /// again.
    pub fn close(&self) {
        if self.users.fetch_sub(1, SeqCst) == 1 {
            let mut cache = self.cache.get().lock();
            cache.memory = None;
            let spares = std::mem::take(&mut cache.spares);
            drop(cache);
            drop(spares);
        }
    }

    /// Whether the VFS uses this.
    pub fn is_open(&self) -> bool {
        self.users.load(SeqCst) > 0
    }

    /// Sets the options of new connections, unless the environment or an earlier call has.
    pub fn set_options(&self, options: Options) {
        fork::once(&self.options, || options);
    }

    pub(crate) fn options(&self) -> Options {
        self.options.get().copied().unwrap_or_else(|| self.default_options())
    }

    /// The options of a connection that chooses none. They follow the environment's [`Variables`],
    /// and have no fence.
    pub fn default_options(&self) -> Options {
        Options::default().overridden_by(self.environment)
    }

    /// What the environment had set when this was opened.
    pub fn environment(&self) -> Variables {
        self.environment
    }

    /// Where the node keeps its databases.
    pub fn places(&self) -> &Places {
        &self.places
    }

    /// Makes connections try `connector` before the socket. A forked child does not inherit it.
    pub fn set_local(&self, connector: Connector) {
        self.cache.get().lock().local = Some(connector.into());
    }

    /// Whether the node runs in this process, or has done so.
    pub fn is_local(&self) -> bool {
        self.cache.get().lock().local.is_some()
    }

    /// Returns true once for each database, unless the node runs in this process.
    pub(crate) fn is_first_lock(&self, name: &str) -> bool {
        let mut cache = self.cache.get().lock();
        cache.local.is_none()
            && !cache.locked.contains(name)
            && cache.locked.insert(name.to_owned())
    }

    /// The path at which the VFS opens the database `name`.
    pub fn path(&self, name: &str) -> PathBuf {
        let path = self.places.paths(name).database;
        let _no_fork = ForkGuard::new();
        if self.places.name_of(&path).is_none() && !self.others.read().contains_key(&path) {
            self.others.write().insert(path.clone(), name.to_owned());
        }
        path
    }

    /// The node's data directory.
    pub fn dir(&self) -> &Path {
        self.places.dir()
    }

    /// See [`is_guest`].
    pub(crate) fn is_guest(&self) -> bool {
        is_guest(self.dir())
    }

    /// The environment variables with which the extension opens this mount in another process.
    pub fn variables(&self, options: Options) -> [(&'static str, OsString); 3] {
        [
            (DIRECTORY_VARIABLE, self.dir().into()),
            (OPTIONS_VARIABLE, options.to_string().into()),
            (PLACES_VARIABLE, self.places.to_text().into()),
        ]
    }

    /// Opens the mount that the environment names, if any.
    ///
    /// # Errors
    /// As [`Mount::open`]; `Config` (`CONFIG_DATABASES`) if that is no data directory.
    pub fn from_environment() -> Result<Option<Arc<Mount>>> {
        let Some(dir) = std::env::var_os(DIRECTORY_VARIABLE) else { return Ok(None) };
        let dir = resolve(Path::new(&dir));
        let is_invited = is_guest(&dir) && std::env::var_os(PLACES_VARIABLE).is_some();
        if !is_invited && SharedMemory::open(&dir).is_err() {
            let message = format!(
                "{DIRECTORY_VARIABLE} must name the data directory of a node that this user can \
                 read, but is {}",
                dir.display()
            );
            return Err(Error::new(ErrorCode::ConfigDatabases, message));
        }
        Mount::open(&dir).map(Some)
    }

    /// Decides which nodes the extension serves: that of the environment and those of this process,
    /// or else any that it [discovers](Mount::discover).
    pub(crate) fn prepare_extension() -> Result<()> {
        let named = Mount::from_environment()?;
        let _no_fork = ForkGuard::new();
        SEARCHES.fetch_or(MOUNTS.read().iter().all(|mount| mount.strong_count() == 0), SeqCst);
        std::mem::forget(named);
        Ok(())
    }

    /// As [`Mount::find`] for a database that is being `opened`, and resolves to `path`. This
    /// follows links, and may open the mount of a node in another process, for good.
    ///
    /// # Errors
    /// There is such a node, but its places or links cannot be read.
    pub(crate) fn discover(opened: &Path, path: &Path) -> Result<Option<(Arc<Mount>, String)>> {
        let mounts: Vec<_> = {
            let _no_fork = ForkGuard::new();
            MOUNTS.read().iter().filter_map(Weak::upgrade).filter(|mount| mount.is_open()).collect()
        };
        if mounts.iter().all(|mount| mount.places.direct_name_of(path).is_none()) {
            mounts.iter().try_for_each(|mount| mount.update_link(opened, path))?;
        }
        let found = Mount::find(path);
        let searches = found.is_none() && SEARCHES.load(SeqCst);
        let Some(dir) = searches.then(|| Places::directory_of_main(path)).flatten() else {
            return Ok(found);
        };
        std::mem::forget(Mount::open(&dir)?);
        Ok(Mount::find(path))
    }

    fn update_link(&self, opened: &Path, path: &Path) -> Result<()> {
        let name = if self.is_guest() {
            self.locate(opened, path)?
        } else {
            self.places.discover(opened, path)?
        };
        let _no_fork = ForkGuard::new();
        let mut linked = self.linked.write();
        if let Some(name) = name {
            linked.entry(path.to_owned()).or_default().name = name;
        } else if linked.get(path).is_some_and(|old| Arc::strong_count(&old.connections) == 1) {
            linked.remove(path);
        }
        Ok(())
    }

    /// If `path` is behind a link, [`Mount::find`] knows it until the result is dropped.
    pub(crate) fn keep_link(&self, path: &Path) -> Option<Arc<()>> {
        let _no_fork = ForkGuard::new();
        self.linked.read().get(path).map(|linked| linked.connections.clone())
    }

    /// How often this process has tried to connect to the node. While the node has no owner, the
    /// number rises as long as a statement waits for one.
    pub fn connection_attempts(&self) -> usize {
        self.connection_attempts.load(SeqCst)
    }

    pub(crate) fn connect(&self) -> io::Result<Box<dyn Link>> {
        self.connection_attempts.fetch_add(1, SeqCst);
        let local = self.cache.get().lock().local.clone();
        local.and_then(|connect| connect().ok()).map_or_else(|| connect_socket(&self.places), Ok)
    }

    pub(crate) fn take_spare(&self, database: &str) -> Option<Spare> {
        self.cache.get().lock().spares.take(database)
    }

    pub(crate) fn add_spare(&self, spare: Spare) {
        let removed = self.cache.get().lock().spares.add(spare);
        drop(removed);
    }

    /// The open mounts that replicate files outside their data directories.
    pub(crate) fn with_places() -> Vec<Arc<Mount>> {
        let _no_fork = ForkGuard::new();
        let has_places = |mount: &Arc<Mount>| mount.is_open() && !mount.places.is_empty();
        MOUNTS.read().iter().filter_map(Weak::upgrade).filter(has_places).collect()
    }

    /// The mount and the name of the database at `path`, which must be resolved.
    pub(crate) fn find(path: &Path) -> Option<(Arc<Mount>, String)> {
        let _no_fork = ForkGuard::new();
        MOUNTS.read().iter().filter_map(Weak::upgrade).filter(|mount| mount.is_open()).find_map(
            |mount| {
                let other = || mount.others.read().get(path).cloned();
                let linked = || Some(mount.linked.read().get(path)?.name.clone());
                let name = mount.places.direct_name_of(path).or_else(other).or_else(linked)?;
                Some((mount, name))
            },
        )
    }

    /// The mount that [`Mount::find`] returns. Without the name, the cheapest test can come first.
    pub(crate) fn containing(path: &Path) -> Option<Arc<Mount>> {
        let _no_fork = ForkGuard::new();
        let contains = |mount: &Arc<Mount>| {
            mount.others.read().contains_key(path)
                || mount.places.direct_name_of(path).is_some()
                || mount.linked.read().contains_key(path)
        };
        MOUNTS
            .read()
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|mount| mount.is_open())
            .find(contains)
    }

    /// The shared memory of the node that has sent `opened`, and to a guest has `lent` the file.
    pub(crate) fn memory(&self, opened: &Opened, lent: Option<&File>) -> Result<Arc<SharedMemory>> {
        let known = self.cache.get().lock().memory.clone();
        if let Some(memory) = known.filter(|memory| memory.owner() == opened.owner) {
            return Ok(memory);
        }
        let memory = Arc::new(match lent {
            Some(file) => SharedMemory::lent(self.dir(), file)?,
            None => SharedMemory::open(self.dir())?,
        });
        self.cache.get().lock().memory = Some(memory.clone());
        Ok(memory)
    }

    /// A reader of the files that `opened` describes, to be cloned. A guest has got its
    /// `checksums` from the node.
    pub(crate) fn reader(
        &self,
        paths: &Paths,
        opened: &Opened,
        checksums: Option<&File>,
    ) -> Result<Arc<Reader>> {
        let known = self.cache.get().lock().readers.get(&paths.database).cloned();
        if let Some((epoch, reader)) = known
            && epoch == opened.epoch
            && let Some(reader) = reader.upgrade()
        {
            return Ok(reader);
        }
        let reader = Arc::new(Reader::open_with(paths, checksums)?);
        let readers = &mut self.cache.get().lock().readers;
        if readers.len().is_power_of_two() {
            readers.retain(|_, (_, reader)| reader.strong_count() > 0);
        }
        readers.insert(paths.database.clone(), (opened.epoch, Arc::downgrade(&reader)));
        Ok(reader)
    }
}
