//! [`Nodes`]: opens the node of each database, and decides whether `run` supervises its command.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite::host::create_data_directory;
use quorumlite::supervision::Instance;
use quorumlite::{Error, Node, Result};

use super::args::{Instances, RunArgs};
use super::pages::{self, Replication};
use super::say;
use super::supervisor_file::SupervisorFile;
use crate::failure::{print_error, print_without_blocking};
use crate::paths;
use crate::redirect::{alarms, options, summary, unusable};
use crate::run::holds_database;

/// A redirected file and its node.
#[derive(Clone)]
pub struct Database {
    pub file: PathBuf,
    /// The canonical path of the data directory.
    pub dir: PathBuf,
    pub node: Node,
    /// Whether the node is a member of a cluster. Each such database has a cluster of its own.
    pub is_member: bool,
}

/// The open nodes of one `run`.
pub struct Nodes {
    pub databases: Vec<Database>,
    /// `None` if the command runs once.
    pub instances: Option<Instances>,
    /// The command runs once because another `run` supervises these databases.
    pub is_beside_supervisor: bool,
    /// That of the first member, if this `run` supervises.
    pub supervisor_file: Option<Arc<SupervisorFile>>,
    /// Set with `--pages`, where one node has all databases.
    pub replication: Option<Replication>,
}

impl Nodes {
    /// Opens the nodes of `files` or attaches to them, and prints what they are.
    ///
    /// # Errors
    /// Those of [`Node::open`], and `CONFIG_REDIRECT` for invalid variables. `port_error` is
    /// returned before any cluster is joined, unless a supervisor is expected to have that port.
    pub async fn open(
        files: Vec<PathBuf>,
        args: &RunArgs,
        port_error: Option<&Error>,
    ) -> Result<Nodes> {
        log_warnings()?;
        let mut nodes = Nodes {
            databases: Vec::new(),
            instances: None,
            is_beside_supervisor: false,
            supervisor_file: None,
            replication: args.pages.then(|| Replication::prepare(&args.database)).transpose()?,
        };
        let places = nodes
            .replication
            .iter()
            .map(|it| (paths::resolve(&args.database[0]), it.places.dir().to_owned()));
        let all: Vec<_> = files
            .into_iter()
            .map(|file| (file.clone(), paths::directory(&file)))
            .chain(places)
            .collect();
        for (position, paths) in all.into_iter().enumerate() {
            if let Err(error) = nodes.add(paths, position, args, port_error).await {
                nodes.close().await;
                return Err(error);
            }
        }
        if nodes.is_beside_supervisor {
            say("another `run` supervises this database, so this command runs once, here").await;
        }
        Ok(nodes)
    }

    async fn add(
        &mut self,
        (file, given_dir): (PathBuf, PathBuf),
        position: usize,
        args: &RunArgs,
        port_error: Option<&Error>,
    ) -> Result<()> {
        let dir = create_data_directory(&given_dir)?;
        let is_new = !holds_database(&dir);
        // Opening can take long, and a `run` that starts meanwhile must not become the supervisor.
        if options::is_member(position) {
            self.choose_mode(&dir, args)?;
            self.check_port(port_error)?;
        }
        let config = options::config(&given_dir, position, self.instances.is_some())?;
        let node = Node::open(if args.pages { config } else { config.import_file(&file) }).await?;
        // Without any variables, this process may have attached to a member.
        let is_member = node.status()?.address.is_some();
        self.databases.push(Database {
            file: file.clone(),
            dir: dir.clone(),
            node: node.clone(),
            is_member,
        });
        if is_member {
            self.choose_mode(&dir, args)?;
        }
        self.check_port(port_error)?;
        for line in summary::describe((&file, &given_dir), position, &node, is_new).await? {
            print_without_blocking(line).await;
        }
        alarms::report(&file, &node, self.instances.is_some());
        if let Some(replication) = &self.replication {
            pages::adopt_files(replication.mount(None)).await;
        }
        Ok(())
    }

    fn check_port(&self, error: Option<&Error>) -> Result<()> {
        error.filter(|_| !self.is_beside_supervisor).cloned().map_or(Ok(()), Err)
    }

    /// Decides how the command runs, when the first member of a cluster is found.
    fn choose_mode(&mut self, dir: &Path, args: &RunArgs) -> Result<()> {
        if args.once || self.instances.is_some() || self.is_beside_supervisor {
            return Ok(());
        }
        let file = SupervisorFile::open(dir).map_err(|e| unusable(dir, e))?;
        let is_first = file.try_lock().map_err(|e| unusable(dir, e))?;
        // A part of the active instance would wait for itself.
        let is_nested = Instance::of(dir).is_some();
        self.is_beside_supervisor = is_nested || !is_first && args.instances.is_none();
        if !self.is_beside_supervisor {
            self.instances = Some(args.instances.unwrap_or(Instances::One));
            self.supervisor_file = Some(file);
        }
        Ok(())
    }

    /// The databases that are in a cluster.
    pub fn members(&self) -> impl Iterator<Item = &Database> {
        self.databases.iter().filter(|database| database.is_member)
    }

    /// Lets the next `run` in the same directory become its supervisor.
    pub fn stop_supervising(&self) {
        self.supervisor_file.iter().for_each(|file| file.release());
    }

    /// Closes the handles, which hands leadership over.
    pub async fn close(&self) {
        self.stop_supervising();
        let closing = self.databases.iter().map(|database| database.node.close());
        // Closing can fail only if writes are queued.
        futures_util::future::join_all(closing).await;
    }
}

/// Prints the warnings about HTTP clients, such as wrong passwords. The node's other warnings
/// repeat what [`alarms`] says once.
fn log_warnings() -> Result<()> {
    quorumlite::host::start_logging("warning", |records| {
        for record in records.iter().filter(|record| record.target.contains("http")) {
            print_error(format_args!("quorumlite: warning: {}", record.message));
        }
    })
}
