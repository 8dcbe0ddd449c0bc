//! [`Replicator`]: how `quorumlite run` controls the replication of its folders.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Arc, mpsc};

use quorumlite::Node;
use quorumlite::tool::barriers::{
    Barrier, FolderReplicator, OwnedNode, ReplicatedFolders, SyncFiles,
};
use quorumlite::tool::fences::Fence;
use quorumlite::tool::files::{Mount, Options};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::threads;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use tokio::sync::oneshot;

use crate::claims::Claims;
use crate::database::Database;
use crate::events::Events;
use crate::first_start::Readiness;
use crate::notices::Notices;
use crate::replica::Replica;
use crate::selection::Selection;
use crate::worker::{Request, Worker, check_covers};

/// A commit runs on the worker's stack, below the deepest folder.
const STACK_BYTES: usize = 16 << 20;

/// Keeps the folders of one machine equal to the cluster's, or while it is active, the other way
/// round.
pub struct Replicator {
    owned: OwnedNode,
    requests: mpsc::Sender<Request>,
    shared: Arc<Shared>,
}

/// What the node uses.
struct Shared {
    selection: Arc<Selection>,
    notices: Arc<Notices>,
    /// The last instance on this machine. It stays after its end, so that its commits keep failing.
    instance: Mutex<Option<Instance>>,
}

#[derive(Clone)]
struct Instance {
    fence: Option<Fence>,
    events: Arc<Events>,
    is_active: bool,
}

impl Shared {
    fn active(&self) -> Option<Instance> {
        self.instance.lock().clone().filter(|instance| instance.is_active)
    }
}

impl FolderReplicator for Shared {
    fn barrier(&self, fence: Option<Fence>) -> Result<Option<Barrier>> {
        let instance = self.instance.lock().clone();
        match instance
            .filter(|instance| instance.is_active || fence.is_some() && instance.fence == fence)
        {
            Some(instance) => instance.events.barrier(),
            None => Ok(None),
        }
    }

    fn sync_barrier(&self, request: &SyncFiles) -> Result<Option<Barrier>> {
        let path = Path::new(OsStr::from_bytes(&request.path));
        if !self.selection.replicates(path) {
            return Ok(None);
        }
        let Some(instance) = self.active() else {
            let message = "the application does not run on this machine, so the files that change \
                           here are not replicated";
            return Err(Error::new(ErrorCode::InstanceReplaced, message));
        };
        if request.may_be_mapped {
            instance.events.note_written(path, request.user)?;
        }
        instance.events.barrier()
    }

    fn refusal(&self) -> Option<String> {
        Some(self.active()?.events.refusal()?.message().to_owned())
    }

    fn warning(&self) -> Option<String> {
        self.notices.text()
    }
}

impl Replicator {
    /// Starts a thread for the folders in `selection`, which does nothing until [`Replicator::compare`].
    /// `mount` is that of `node`, and `options` are those of its commits. Blocks.
    ///
    /// # Errors
    /// `Config` (`CONFIG_IN_USE`) if another process owns `node`; disk errors.
    pub fn start(
        node: &Node,
        mount: &Arc<Mount>,
        options: Options,
        mut selection: Selection,
    ) -> Result<Replicator> {
        let owned = OwnedNode::of(node)?;
        let status = node.status()?;
        if status.failures_tolerated.is_none() {
            return Err(Error::invalid(
                "--files needs a member of the cluster, not a dial-out replica",
            ));
        }
        // The node may have more places than this process has named.
        selection.places = mount.places().clone();
        let notices = Arc::<Notices>::default();
        let worker = Worker {
            replica: Replica::open(owned.clone(), selection, notices.clone())?,
            claims: Claims::default(),
            mount: mount.clone(),
            options,
            node_id: status.node_id,
            is_standalone: status.address.is_none(),
            sources: Vec::new(),
            choices: 0,
        };
        let selection = worker.replica.selection.clone();
        let (requests, received) = mpsc::channel();
        threads::spawn_with_stack("quorumlite-files", STACK_BYTES, move || worker.run(&received))
            .map_err(threads::spawn_error)?;
        let shared = Arc::new(Shared { selection, notices, instance: Mutex::default() });
        owned.set_replicator(shared.clone());
        Ok(Replicator { owned, requests, shared })
    }

    /// Does this machine's part in choosing the source of new folders. The call must be repeated until
    /// the result is [`Readiness::Ready`]. The cluster must have adopted the databases before.
    ///
    /// # Errors
    /// Those of a commit; disk errors.
    pub async fn compare(&self) -> Result<Readiness> {
        let machines = self.owned.machines().await?;
        self.ask(|answer| Request::Compare(machines, answer)).await?
    }

    /// Why this standby cannot write the files, if it cannot.
    pub fn fault(&self) -> Option<String> {
        self.shared.notices.standby_fault()
    }

    /// Puts the files in place for the instance that has `fence`, unless it has done that already.
    /// Until [`Replicator::deactivate`], their changes are replicated, and commits wait for that.
    ///
    /// # Errors
    /// A file cannot be written; `CONFIG_DATABASES` if the cluster has a folder that this machine
    /// lacks; `CONFIG_FILES` if a file cannot be replicated; those of a commit.
    pub async fn activate(&self, fence: Option<Fence>) -> Result<()> {
        if let Some(instance) = self.shared.active() {
            return instance.events.check_running();
        }
        let events = Arc::new(Events::new(self.shared.selection.clone())?);
        fence.inspect(|fence| self.owned.require_barrier(*fence));
        *self.shared.instance.lock() =
            Some(Instance { fence, events: events.clone(), is_active: true });
        let started = self.ask(|started| Request::Activate { events, fence, started }).await?;
        started.inspect_err(|_| self.deactivate())
    }

    /// Why the files of the active instance are no longer replicated. It must then be ended.
    pub fn failure(&self) -> Option<Error> {
        self.shared.active()?.events.check_running().err()
    }

    /// Waits until all changes so far are replicated.
    ///
    /// # Errors
    /// Why they cannot be.
    pub async fn flush(&self) -> Result<()> {
        match self.shared.barrier(None)? {
            Some(barrier) => barrier.await.map_err(|_| Error::closed())?,
            None => Ok(()),
        }
    }

    /// Makes this machine a standby. The changes that are not replicated yet will be set aside.
    pub fn deactivate(&self) {
        let mut instance = self.shared.instance.lock();
        let Some(Instance { events, is_active, .. }) = &mut *instance else { return };
        *is_active = false;
        let events = events.clone();
        drop(instance);
        events.end("this instance has ended, so its files are no longer replicated");
    }

    /// Ends the thread, after it has synced the files.
    pub async fn close(&self) {
        self.deactivate();
        _ = self.ask(Request::Close).await;
    }

    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T> {
        let (answer, answered) = oneshot::channel();
        self.requests.send(request(answer)).map_err(|_| Error::closed())?;
        answered.await.map_err(|_| Error::closed())
    }
}

/// For a `run` without `--files`: checks that the application needs no replicated folder. Blocks.
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if the node of `mount` has one; those of a read.
pub fn check_folders(mount: &Mount) -> Result<()> {
    check_covers(mount, &replicated_keys(mount)?, None)
}

/// The environment variable that makes a command's syncs wait for the folders of `selection`, or
/// without one for those that the node of `mount` has. Blocks.
///
/// # Errors
/// Those of a read.
pub fn folders_variable(
    mount: &Mount,
    selection: Option<&Selection>,
) -> Result<(&'static str, OsString)> {
    let paths: Vec<_> = match selection {
        Some(selection) => selection.folders.iter().map(|folder| folder.path.clone()).collect(),
        None => replicated_keys(mount)?.iter().map(|key| mount.places().path_of(key)).collect(),
    };
    Ok(ReplicatedFolders::variable(&paths))
}

fn replicated_keys(mount: &Mount) -> Result<Vec<String>> {
    if !Database::exists(mount) {
        return Ok(Vec::new());
    }
    let options = Options { consistency: Consistency::None, ..mount.default_options() };
    Database::open(mount, options)?.folders()
}
