//! [`Replication`]: the application's files, and how its connections use them.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{env, fs};

use quorumlite::host::create_data_directory;
use quorumlite::tool::fences::{Fence, Instance};
use quorumlite::tool::files::{
    Mount, Options, Runner, Supervise, check_format, markers, parse_places, set_places,
};
use quorumlite::{Error, ErrorCode, Result};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};

use super::args::RunArgs;
use super::command_exit::CommandExit;
use super::folders::{FolderOptions, Folders};
use super::hooks;
use super::options::Variables;
use super::writer_rules::WriterRules;
use super::{root, say};
use crate::failure::unusable;
use crate::paths;

/// The variable that lists places, separated as in `PATH`.
const DATABASES: &str = "QUORUMLITE_DATABASES";
/// How often `run` checks whether another process has taken the node over.
const RENEW_INTERVAL: Duration = Duration::from_millis(500);

pub struct Replication {
    /// The first place, as the user has named it.
    pub first: PathBuf,
    /// The library that the command's processes load.
    pub extension: PathBuf,
    pub folders: Folders,
    /// All places, as the user has named them.
    arguments: Vec<PathBuf>,
    mount: Arc<Mount>,
    options: Options,
    adopts_replaced: bool,
}

/// Refuses an item of [`DATABASES`] that is a list with the wrong separator, since none of its files
/// would be replicated. The name of something that exists may have a comma.
fn refuse_list(place: &Path) -> Result<()> {
    let mut missing =
        place.ancestors().take_while(|path| !path.exists()).filter_map(Path::file_name);
    let text = place.to_string_lossy();
    let continues_after = |ending: &str| {
        text.split(ending).skip(1).any(|rest| rest.starts_with([',', ';', ' ', '\n']))
    };
    if missing.any(|name| name.to_string_lossy().contains([',', ';']))
        || [".db", ".sqlite", ".sqlite3"].into_iter().any(continues_after)
    {
        let separator = if cfg!(windows) { ';' } else { ':' };
        let message = format!(
            "{DATABASES} would name the one path {text:?}: separate paths with '{separator}', as \
             in PATH. If it is one path, pass it with --database"
        );
        return Err(Error::new(ErrorCode::ConfigDatabases, message));
    }
    Ok(())
}

impl Replication {
    /// Gives the node the places in [`DATABASES`] and `args`, and creates its data directory.
    ///
    /// # Errors
    /// `CONFIG_DATABASES` for an unusable place, and `FORMAT_TOO_OLD`.
    pub fn prepare(args: &RunArgs, variables: &Variables) -> Result<Replication> {
        let listed = env::var_os(DATABASES).unwrap_or_default();
        let listed = env::split_paths(&listed).filter(|path| path != Path::new(""));
        let mut all: Vec<_> = listed.collect();
        all.iter().try_for_each(|place| refuse_list(place))?;
        all.extend(args.database.iter().cloned());
        let Some(first) = all.first().cloned() else {
            let message =
                "no database was specified: pass a file, a folder or a pattern with --database";
            return Err(Error::new(ErrorCode::ConfigDatabases, message));
        };
        // These checks come first, so that a refusal leaves nothing behind.
        let places = parse_places(&all)?;
        root::protect(places.dir())?;
        if args.if_active {
            check_job_directory(places.dir(), &first)?;
        }
        let folder_options =
            FolderOptions::parse(args, &places, variables.node.stores.backups.as_deref())?;
        let extension = hooks::find_extension()?;
        variables.config(places.dir(), true)?.validate()?;
        let named = all.iter().flat_map(|place| paths::directories_at(place));
        for dir in named.chain(places.directories_beside()) {
            check_format(&dir)?;
        }
        #[cfg(unix)]
        raise_descriptor_limit();
        let places = set_places(places)?;
        // The directory may be new.
        root::protect(places.dir())?;
        places.search_links(usize::MAX);
        let mount = Mount::open(&create_data_directory(places.dir())?)?;
        let options = variables.of_connections();
        Ok(Replication {
            first,
            extension,
            folders: Folders::new(folder_options, &mount, options),
            arguments: all,
            mount,
            options,
            adopts_replaced: args.adopt_replaced,
        })
    }

    /// The canonical path of the data directory.
    pub fn dir(&self) -> &Path {
        self.mount.dir()
    }

    /// The variables for the processes of the instance that has `fence`.
    pub fn variables(&self, fence: Option<Fence>) -> Result<hooks::Variables> {
        let instance = Instance::encode(&[(self.dir().to_owned(), Instance { fence })]);
        let instance = instance.map_err(|e| unusable(self.dir(), std::io::Error::other(e)))?;
        let vfs = self.mount.variables(Options { fence, ..self.options });
        Ok(vfs.into_iter().chain([(Instance::VARIABLE, instance)]).collect())
    }

    /// The longest wait for other nodes.
    pub fn timeout(&self) -> Duration {
        self.options.timeout
    }

    /// See [`Mount::compare_files`].
    pub async fn compare_files(&self, needs_majority: bool) -> Result<Option<String>> {
        let mount = self.mount.clone();
        spawn_blocking(move || mount.compare_files(needs_majority))
            .await
            .map_err(|_| Error::closed())?
    }

    /// Lets the node notice if a link in the arguments is switched.
    pub fn save_arguments(&self) -> Result<()> {
        self.mount.places().save_arguments(&self.arguments)
    }

    /// Records that another machine runs the application, so that new files here are leftovers.
    pub async fn note_standby(&self) {
        let dir = self.dir().to_owned();
        _ = spawn_blocking(move || markers::set_ran_last(&dir, false)).await;
    }

    /// Tells the node that a command starts here. Unless it `is_instance`, it runs once.
    pub async fn supervise(
        &self,
        fence: Option<Fence>,
        is_instance: bool,
    ) -> Result<SupervisionTask> {
        let mount = self.mount.clone();
        let runner = Runner::Command.into();
        let request =
            Supervise { runner, fence, is_instance, adopts_replaced: self.adopts_replaced };
        let timeout = self.timeout();
        let begun = spawn_blocking(move || mount.supervise(request, timeout)).await;
        let mut supervision = begun.map_err(|_| Error::closed())??;
        let (stop, stopped) = mpsc::channel();
        let finished = spawn_blocking(move || {
            while stopped.recv_timeout(RENEW_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                // Between two owners, the next attempt succeeds.
                _ = supervision.renew();
            }
            supervision.finish()
        });
        Ok(SupervisionTask { stop, finished })
    }

    /// Starts to watch for programs that write without the VFS, beside the command that has `exit`.
    pub async fn watch_writers(&self, rules: WriterRules, exit: CommandExit) -> WriterWatch {
        let (stop, stopped) = mpsc::channel();
        let (failed, failure) = oneshot::channel();
        #[cfg(target_os = "linux")]
        {
            let mount = self.mount.clone();
            let options = self.options;
            if let Ok(watcher) =
                spawn_blocking(move || super::unreplicated::Watcher::new(mount, options)).await
            {
                spawn_blocking(move || {
                    watcher.run(rules, &exit, &stopped).map_err(|reason| failed.send(reason))
                });
            }
        }
        #[cfg(not(target_os = "linux"))]
        drop((rules, exit, stopped, failed));
        WriterWatch { stop, failure }
    }
}

/// Tells whether a program without the VFS has written a file that cannot be replicated.
pub struct WriterWatch {
    stop: mpsc::Sender<()>,
    failure: oneshot::Receiver<String>,
}

impl WriterWatch {
    /// Returns the message once.
    pub fn failure(&mut self) -> Option<String> {
        self.failure.try_recv().ok()
    }

    /// Looks once more after the command has ended, for at most `timeout`.
    pub async fn finish(self, timeout: Duration) -> Option<String> {
        drop(self.stop);
        if self.failure.is_terminated() {
            return None;
        }
        tokio::time::timeout(timeout, self.failure).await.ok()?.ok()
    }
}

/// Keeps the node informed that the application runs here, whichever process owns the node.
pub struct SupervisionTask {
    stop: mpsc::Sender<()>,
    finished: JoinHandle<Result<()>>,
}

impl SupervisionTask {
    /// Lets the node record what the application has done to the files, for at most `timeout`.
    pub async fn finish(self, timeout: Duration) {
        drop(self.stop);
        match tokio::time::timeout(timeout, self.finished).await {
            Ok(result) => warn(result.unwrap_or(Ok(()))).await,
            Err(_) if timeout.is_zero() => {}
            Err(_) => say("warning: a changed file was not replicated in time: see `status`").await,
        }
    }
}

/// Refuses a job that would be skipped on all machines, without a word. `dir` is the data directory
/// of `database`.
///
/// # Errors
/// `CONFIG_PERMISSION` if another user has `dir`, and `CONFIG_DATABASES` if no node has used it.
fn check_job_directory(dir: &Path, database: &Path) -> Result<()> {
    if paths::is_data_directory(dir) {
        return Ok(());
    }
    if fs::read_dir(dir).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        let message = format!(
            "this user may not read {}: start --if-active as the same user as the application's \
             `run`. If that is root, change the user in the command: -- runuser -u USER -- COMMAND",
            dir.display()
        );
        return Err(Error::new(ErrorCode::ConfigPermission, message));
    }
    let message = format!(
        "no `run` has used {}: give --if-active the same --database as the application",
        database.display()
    );
    Err(Error::new(ErrorCode::ConfigDatabases, message))
}

/// Each open database needs five descriptors here, and seven in the application, which inherits
/// this.
#[cfg(unix)]
fn raise_descriptor_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // Some programs loop over all possible descriptors, and macOS refuses more than the second
    // value.
    let raises = |wanted: u64| {
        let wanted = wanted.min(maximum.unwrap_or(u64::MAX));
        let current = current.map(|current| current.max(wanted));
        setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok()
    };
    _ = raises(65_536) || raises(10_240);
}

async fn warn(result: Result<()>) {
    if let Err(error) = result {
        say(format!("warning: not all files are replicated yet: {}", error.message())).await;
    }
}
