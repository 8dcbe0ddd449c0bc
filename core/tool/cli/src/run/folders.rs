//! [`Folders`]: what `--files` means for one `run`. The crate `quorumlite-folders` does the work.

use std::sync::{Arc, OnceLock, mpsc};

use quorumlite::tool::fences::Fence;
use quorumlite::tool::files::{Mount, Options, Places};
use quorumlite::{Error, ErrorCode, Node, Result};
use quorumlite_folders::{
    Readiness, Replicator, Selection, check_folders, folders_variable, has_folders,
};
use tokio::task::spawn_blocking;

use super::args::{Instances, RunArgs};
use super::hooks;
use super::other_files::OtherFiles;
use super::say;

/// The folders of one `run`, which may have none.
pub struct Folders {
    mount: Arc<Mount>,
    options: Options,
    selection: Option<Selection>,
    /// Set once this process replicates them.
    replicator: OnceLock<Replicator>,
}

/// The checked options.
pub struct FolderOptions(Option<Selection>);

impl FolderOptions {
    /// `backups` is the option of that name.
    ///
    /// # Errors
    /// `CONFIG_INVALID`.
    pub fn parse(args: &RunArgs, places: &Places, backups: Option<&str>) -> Result<FolderOptions> {
        if args.files.is_empty() {
            return Ok(FolderOptions(None));
        }
        if args.instances == Some(Instances::All) {
            return Err(Error::invalid(
                "--files needs one active instance, because two machines could change the same \
                 file: leave out --instances all, or keep the files in an object store",
            ));
        }
        let mut selection =
            Selection::parse(places, &args.files, &args.exclude, args.max_file_bytes)?;
        hooks::cache_folder().inspect(|cache| selection.reserve(cache));
        // Each backup in a replicated folder would cause the next one.
        backups.inspect(|url| selection.reserve(url.trim_start_matches("file://").as_ref()));
        Ok(FolderOptions(Some(selection)))
    }
}

impl Folders {
    pub fn new(
        FolderOptions(selection): FolderOptions,
        mount: &Arc<Mount>,
        options: Options,
    ) -> Folders {
        Folders { mount: mount.clone(), options, selection, replicator: OnceLock::new() }
    }

    /// Takes one step towards starting the command, which `is_supervised` or runs once. Returns why it
    /// must still wait, if it must. That text is empty if the log has said so already.
    ///
    /// # Errors
    /// `Config` if the command must not run here; those of [`Replicator::compare`].
    pub async fn prepare(
        &self,
        node: &Node,
        is_supervised: bool,
        is_member: bool,
    ) -> Result<Option<String>> {
        let Some(selection) = &self.selection else {
            return self.check_none_is_needed(is_supervised).await;
        };
        if !is_supervised && is_member {
            let message = "the application does not run on this machine, so the files that this \
                           command writes would not be replicated: run it on the active machine, \
                           or with --before";
            return Err(Error::new(ErrorCode::ConfigDatabases, message));
        }
        let replicator = match self.replicator.get() {
            Some(replicator) => replicator,
            None => match self.start(node, selection).await {
                // This process takes the node over when that one ends.
                Err(error) if error.code() == ErrorCode::ConfigInUse => {
                    return Ok(Some(error.message().to_owned()));
                }
                started => started?,
            },
        };
        Ok(match replicator.compare().await? {
            Readiness::Ready => None,
            Readiness::Waiting(reason) => Some(reason),
            Readiness::NeedsUser => Some(String::new()),
        })
    }

    async fn start(&self, node: &Node, selection: &Selection) -> Result<&Replicator> {
        let node = node.clone();
        let mount = self.mount.clone();
        let options = self.options;
        let selection = selection.clone();
        let started = spawn_blocking(move || Replicator::start(&node, &mount, options, selection));
        let replicator = started.await.map_err(|_| Error::closed())??;
        Ok(self.replicator.get_or_init(|| replicator))
    }

    async fn check_none_is_needed(&self, is_supervised: bool) -> Result<Option<String>> {
        match self.check_folders().await {
            Err(error) if error.code() != ErrorCode::ConfigDatabases => Err(error),
            Err(error) if is_supervised => Ok(Some(error.message().to_owned())),
            Err(_) => {
                say("warning: the files that this command writes are not replicated with its \
                     commits, because the application does not run here with --files")
                .await;
                Ok(None)
            }
            Ok(()) => Ok(None),
        }
    }

    async fn check_folders(&self) -> Result<()> {
        let mount = self.mount.clone();
        spawn_blocking(move || check_folders(&mount)).await.map_err(|_| Error::closed())?
    }

    /// The variables with which the syncs of a command wait for its files. A command beside the
    /// application needs no `--files` for that.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn variables(&self) -> Result<hooks::Variables> {
        let mount = self.mount.clone();
        let selection = self.selection.clone();
        let found = spawn_blocking(move || folders_variable(&mount, selection.as_ref()));
        Ok(vec![found.await.map_err(|_| Error::closed())??])
    }

    /// Whether this node has ever run with `--files`.
    pub fn were_used(&self) -> bool {
        has_folders(self.mount.dir())
    }

    /// Whether this machine could put the files in place.
    pub fn can_activate(&self) -> bool {
        self.replicator.get().is_none_or(|replicator| replicator.fault().is_none())
    }

    /// Puts the files in place before a command starts, and replicates their changes from now on.
    ///
    /// # Errors
    /// Why the command, which `is_supervised` or runs once, cannot start here.
    pub async fn activate(&self, fence: Option<Fence>, is_supervised: bool) -> Result<()> {
        match self.replicator.get() {
            Some(replicator) => replicator.activate(fence).await,
            // The cluster may have got a folder while this machine was a standby.
            None if is_supervised => self.check_folders().await,
            None => Ok(()),
        }
    }

    /// Without `--files`, looks for files that would need it until the result is dropped.
    pub async fn watch_other_files(&self) -> Option<mpsc::Sender<()>> {
        let mount = self.selection.is_none().then(|| self.mount.clone())?;
        let watcher = spawn_blocking(move || OtherFiles::watch(mount.places())).await.ok()??;
        let (stop, stopped) = mpsc::channel();
        spawn_blocking(move || watcher.run(&stopped));
        Some(stop)
    }

    /// Why the command must be ended, if it must.
    pub fn failure(&self) -> Option<String> {
        Some(self.replicator.get()?.failure()?.message().to_owned())
    }

    /// Waits until the changes so far are replicated.
    ///
    /// # Errors
    /// Why they cannot be.
    pub async fn flush(&self) -> Result<()> {
        match self.replicator.get() {
            Some(replicator) => replicator.flush().await,
            None => Ok(()),
        }
    }

    /// Makes this machine follow the cluster's files again.
    pub fn deactivate(&self) {
        self.replicator.get().inspect(|replicator| replicator.deactivate());
    }

    pub async fn close(&self) {
        if let Some(replicator) = self.replicator.get() {
            replicator.close().await;
        }
    }
}
