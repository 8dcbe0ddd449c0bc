//! [`HeldNode`]: opens the node, and decides whether `run` supervises its command.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorumlite::tool::fences::{Fence, Instance};
use quorumlite::tool::files::{FILES_TARGET, PROGRESS_TARGET};
use quorumlite::{Error, Node, Result};

use super::args::{Instances, RunArgs};
use super::job::{self, ActiveInstance};
use super::options::Variables;
use super::replication::Replication;
use super::running_file::RunningFile;
use super::supervisor_file::SupervisorFile;
use super::{say, summary};
use crate::discovery::{self, Discovery};
use crate::failure::{Failure, print_error, unusable};
use crate::paths;

/// How long closing waits for the replicated folders to be synced.
const SYNC_TIME: Duration = Duration::from_secs(5);

/// The open node of one `run`.
pub struct HeldNode {
    pub node: Node,
    /// Whether the node is a member of a cluster.
    pub is_member: bool,
    pub duty: Duty,
    pub replication: Replication,
}

/// How a `run` treats its command.
pub enum Duty {
    Once,
    /// The command runs once, because another `run` supervises this node.
    Beside,
    /// The command runs once, as a part of the active instance that has this fence. That
    /// of a standalone node has none.
    Job(Option<Fence>),
    Supervise(Instances, Arc<SupervisorFile>),
}

impl HeldNode {
    /// Opens the node or attaches to it, and prints what it is. Returns `None` if the command should
    /// run only beside the active instance, and that is not here.
    ///
    /// # Errors
    /// Those of [`Node::open`], and `Config` for invalid variables. `port_error` is returned before
    /// a cluster is joined, unless a supervisor is expected to have that port.
    pub async fn open(
        args: &RunArgs,
        port_error: Option<&Error>,
    ) -> Result<Option<HeldNode>, Failure> {
        log_warnings()?;
        let mut variables = Variables::read()?;
        let warn = |text: &str| print_error(format_args!("quorumlite: warning: {text}"));
        let discovery = variables.discovery.parse(&mut variables.node, warn)?;
        let flags = &variables.node.flags;
        let has_peers = flags.join.is_some() || flags.peers.is_some() || discovery.is_some();
        let replication = Replication::prepare(args, &variables)?;
        if args.if_active {
            let Some(ActiveInstance { node, fence }) = job::attach(&replication).await? else {
                return Ok(None);
            };
            let is_member = fence.is_some();
            return Ok(Some(HeldNode { node, is_member, duty: Duty::Job(fence), replication }));
        }
        let dir = replication.dir();
        let listens = variables.node.flags.listen.is_some();
        let is_new = !paths::is_data_directory(dir);
        // Opening can take long, and a `run` that starts meanwhile must not become the supervisor.
        let early = listens.then(|| Duty::choose(dir, args, true, port_error)).transpose()?;
        let stays = matches!(early, Some(Duty::Supervise(..)));
        let is_brief = !stays && variables.node.role.is_none();
        let discovery = if is_brief { discovery.map(Discovery::for_brief_node) } else { discovery };
        let node = discovery::open(variables.config(dir, stays)?, discovery).await?;
        let described = async {
            // Without any variables, this process may have attached to a member.
            let is_member = node.status()?.address.is_some();
            let duty = early.map_or_else(|| Duty::choose(dir, args, is_member, port_error), Ok)?;
            if node.is_owner() || matches!(duty, Duty::Supervise(..)) {
                replication.save_arguments()?;
            }
            summary::print(&replication, &node, is_new, has_peers).await?;
            Ok::<_, Error>((is_member, duty))
        };
        let (is_member, duty) = match described.await {
            Ok(described) => described,
            Err(error) => {
                _ = node.close().await;
                return Err(error.into());
            }
        };
        let mut held = HeldNode { node, is_member, duty, replication };
        if matches!(held.duty, Duty::Beside) {
            say("another `run` supervises this database, so this command runs once, here").await;
        }
        if let Some(fence) = held.fence_for_files().await {
            held.duty = Duty::Job(Some(fence));
        }
        Ok(Some(held))
    }

    /// The files of a command that runs once are replicated only while this machine is active. So it
    /// gets the fence of the instance here, if there is one.
    async fn fence_for_files(&self) -> Option<Fence> {
        let dir = self.replication.dir();
        let is_outside =
            self.is_member && self.instances().is_none() && Instance::of(dir).is_none();
        if !is_outside || !self.replication.folders.were_used() || !RunningFile::is_locked(dir) {
            return None;
        }
        job::find(&self.node, self.replication.timeout()).await.ok()??.fence
    }

    /// Takes one step in adopting the databases and the folders with which the cluster starts. Returns
    /// why the command must still wait, if it must.
    pub async fn compare_files(&self) -> Result<Option<String>> {
        if let Some(reason) = self.compare_databases().await? {
            return Ok(Some(reason));
        }
        let is_in_instance = match self.duty {
            Duty::Supervise(..) => false,
            Duty::Job(_) => true,
            _ if self.is_member => Instance::of(self.replication.dir()).is_some(),
            _ => RunningFile::is_instance_here(self.replication.dir()),
        };
        // The `run` of that instance replicates the files.
        if is_in_instance && !self.node.is_owner() {
            return Ok(None);
        }
        let is_supervised = self.instances().is_some();
        self.replication.folders.prepare(&self.node, is_supervised, self.is_member).await
    }

    /// As [`HeldNode::compare_files`], without the folders.
    pub async fn compare_databases(&self) -> Result<Option<String>> {
        let needs_majority = self.instances() == Some(Instances::One);
        self.replication.compare_files(needs_majority).await
    }

    /// `None` if the command runs once.
    pub fn instances(&self) -> Option<Instances> {
        if let Duty::Supervise(instances, _) = self.duty { Some(instances) } else { None }
    }

    /// `None` if the command runs once.
    pub fn supervisor_file(&self) -> Option<&Arc<SupervisorFile>> {
        if let Duty::Supervise(_, file) = &self.duty { Some(file) } else { None }
    }

    /// Lets the next `run` in the same directory become its supervisor.
    pub fn stop_supervising(&self) {
        self.supervisor_file().inspect(|file| file.release());
    }

    /// Closes the handle, which hands leadership over.
    pub async fn close(&self) {
        self.stop_supervising();
        // Without this, the files are only read again at the next start.
        _ = tokio::time::timeout(SYNC_TIME, self.replication.folders.close()).await;
        // Closing can fail only if writes are queued.
        _ = self.node.close().await;
    }
}

impl Duty {
    fn choose(
        dir: &Path,
        args: &RunArgs,
        is_member: bool,
        port_error: Option<&Error>,
    ) -> Result<Duty> {
        let mut duty = Duty::Once;
        if is_member && !args.once {
            let file = SupervisorFile::open(dir).map_err(|e| unusable(dir, e))?;
            let is_first = file.try_lock().map_err(|e| unusable(dir, e))?;
            // A part of the active instance would wait for itself.
            if Instance::of(dir).is_some() || !is_first && args.instances.is_none() {
                return Ok(Duty::Beside);
            }
            duty = Duty::Supervise(args.instances.unwrap_or(Instances::One), file);
        }
        port_error.cloned().map_or(Ok(duty), Err)
    }
}

/// Prints the progress of long copies, and the warnings about files and about HTTP clients such as
/// wrong passwords. The other warnings repeat what [`alarms`](super::alarms) says once.
fn log_warnings() -> Result<()> {
    quorumlite::host::start_logging("info", |records| {
        for record in records {
            let is_warning = matches!(record.level, "warning" | "error");
            let is_news = record.target == FILES_TARGET || record.target.contains("http");
            if record.target == PROGRESS_TARGET {
                print_error(format_args!("quorumlite: {}", record.message));
            } else if is_warning && is_news {
                print_error(format_args!("quorumlite: warning: {}", record.message));
            }
        }
    })
}
