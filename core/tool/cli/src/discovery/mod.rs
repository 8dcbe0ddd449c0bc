//! [`Discovery`]: finds the other nodes through one key in Consul or etcd.
//!
//! The first machines add their addresses to the key by compare-and-set, until it has the expected
//! number. That list never changes again, and becomes their option `peers`. So the nodes themselves
//! still check that they have found each other, and that none has a cluster. The members then keep
//! their addresses in the key, and all later machines only join those.

mod peers_file;
mod record;
#[cfg_attr(not(feature = "http"), path = "no_registry.rs")]
mod registry;

use std::time::{Duration, Instant};

use clap::Args;
use quorumlite::host::stored_cluster_id;
use quorumlite::{Config, Error, ErrorCode, Node, Result, Role};

use self::peers_file::PeersFile;
use self::record::{Record, Step};
use self::registry::Registry;
use crate::node_options::NodeOptions;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// A shorter wait for the other machines is not reported.
const QUIET_TIME: Duration = Duration::from_secs(5);
/// How long a member waits for a slow registry before it starts without the key. A member that has
/// moved cannot start then. If the registry is down, the first request fails much sooner.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a member compares the key with its cluster.
const UPDATE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct DiscoveryArgs {
    /// Find the other nodes through a key, such as `consul://127.0.0.1:8500/app` or
    /// `etcd://10.0.0.1:2379,10.0.0.2:2379/app`. With --bootstrap-expect, the first nodes form the
    /// cluster. See docs/guides/deployment.md.
    #[arg(long, value_name = "URL", requires = "listen", conflicts_with_all = ["join", "peers"])]
    #[arg(hide_short_help = true, help_heading = "Node options")]
    discovery: Option<String>,
}

pub struct Discovery {
    registry: Registry,
    /// The number of initial nodes. Without it, this node only joins.
    expected: Option<u32>,
    /// See [`Discovery::for_brief_node`].
    is_brief: bool,
    /// Prints a warning in the style of the command.
    warn: fn(&str),
}

impl DiscoveryArgs {
    /// Takes `bootstrap_expect` out of `node`, because the node gets a list of its peers instead.
    ///
    /// # Errors
    /// `CONFIG_INVALID`.
    pub fn parse(&self, node: &mut NodeOptions, warn: fn(&str)) -> Result<Option<Discovery>> {
        let Some(url) = &self.discovery else { return Ok(None) };
        let expected = node.flags.bootstrap_expect.take();
        if expected.is_some_and(|count| count < 2) {
            return Err(Error::invalid("bootstrap_expect must be at least 2"));
        }
        let expected = expected.filter(|_| node.role != Some(Role::Learner));
        Ok(Some(Discovery { registry: Registry::open(url)?, expected, is_brief: false, warn }))
    }
}

/// Opens the node with the addresses that `discovery` finds, if there is one. The key is then kept
/// up to date for as long as the node is open.
///
/// # Errors
/// `JOIN_FAILED` if the other machines are not found within `start_timeout`; `CONFIG_INVALID` if the
/// key is unusable; those of [`Node::open`].
pub async fn open(config: Config, discovery: Option<Discovery>) -> Result<Node> {
    let Some(discovery) = discovery else { return Node::open(config).await };
    config.validate()?;
    let address = config.advertise.clone().or(config.listen.clone()).unwrap_or_default();
    if address.ends_with(":0") {
        return Err(Error::invalid("discovery needs a fixed port: set one in listen"));
    }
    let peers_file = PeersFile::in_dir(config.dir());
    let step = match stored_cluster_id(config.dir()) {
        Some(cluster_id) => match peers_file.load()? {
            Some(peers) => Some(Step::Form(peers)),
            None => discovery.look_up_for_restart(&address, &cluster_id).await,
        },
        None => {
            // It is from an attempt that has ended without a cluster.
            peers_file.remove();
            Some(discovery.enroll(&address, config.start_timeout).await?)
        }
    };
    let config = match step {
        Some(Step::Form(peers)) => {
            peers_file.save(&peers)?;
            config.peers(peers)
        }
        Some(Step::Join(members)) => discovery.joining(config, members),
        Some(Step::Wait(_)) | None => config,
    };
    let node = Node::open(config).await.map_err(|error| discovery.advise(error))?;
    peers_file.remove();
    // A new cluster should be in the key before it has data. The task reports a failure.
    let updated = tokio::time::timeout(RESTART_TIMEOUT, discovery.update(&node)).await;
    // A database that was standalone would take writes beside the cluster that it was meant to be.
    if let Ok(Err(conflict)) = updated
        && conflict.code() == ErrorCode::ConfigInvalid
        && node.status()?.members.len() == 1
    {
        node.close().await?;
        return Err(conflict);
    }
    tokio::spawn(discovery.keep_current(node.clone()));
    Ok(node)
}

impl Discovery {
    /// For a node that exits with a short command, and so must not count towards the majority. It
    /// forms no cluster, and joins without a vote.
    pub fn for_brief_node(self) -> Discovery {
        Discovery { expected: None, is_brief: true, ..self }
    }

    /// Waits until this machine can form the cluster or join it.
    async fn enroll(&self, address: &str, timeout: Duration) -> Result<Step> {
        let began = Instant::now();
        let mut reported = String::new();
        loop {
            let reason = match self.try_to_enroll(address).await {
                Ok(Step::Wait(reason)) => reason,
                Ok(step) => return Ok(step),
                Err(error) if error.code() == ErrorCode::ConfigInvalid => return Err(error),
                Err(error) => error.message().to_owned(),
            };
            if began.elapsed() >= timeout {
                let message = format!("timed out waiting for {}: {reason}", self.registry);
                return Err(Error::new(ErrorCode::JoinFailed, message));
            }
            if began.elapsed() >= QUIET_TIME && reason != reported {
                (self.warn)(&format!("waiting for {}: {reason}", self.registry));
                reported = reason;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_to_enroll(&self, address: &str) -> Result<Step> {
        let (mut record, version) = self.read().await?;
        let is_added = record.add(address, self.expected).map_err(|e| self.invalid(&e))?;
        if is_added && !self.registry.compare_and_set(version, &record.encode()).await? {
            return Ok(Step::Wait("it has changed while this node was being added".to_owned()));
        }
        Ok(record.step(address))
    }

    /// A member knows the others itself, and needs the key only if they have moved. If all have, they
    /// have no leader to update the key, so each adds its own address.
    async fn look_up_for_restart(&self, address: &str, cluster_id: &str) -> Option<Step> {
        let look_up = async {
            loop {
                let (mut record, version) = self.read().await.ok()?;
                if !record.add_moved_member(address, cluster_id)
                    || self.registry.compare_and_set(version, &record.encode()).await.ok()?
                {
                    return Some(record.step(address));
                }
            }
        };
        tokio::time::timeout(RESTART_TIMEOUT, look_up).await.ok()?
    }

    fn joining(&self, config: Config, members: Vec<String>) -> Config {
        let mut config = config.join(members);
        // It is for the node that creates the cluster.
        config.restore = None;
        if self.is_brief { config.keep_role().role(Role::Learner) } else { config }
    }

    async fn keep_current(self, node: Node) {
        let mut reported = None;
        loop {
            let problem = match self.update(&node).await {
                Err(error) if error.code() == ErrorCode::Closed => return,
                updated => updated.err().map(|error| error.message().to_owned()),
            };
            if let Some(problem) = problem.as_ref().filter(|_| problem != reported) {
                (self.warn)(&format!("new machines may not find this cluster: {problem}"));
            }
            reported = problem;
            tokio::time::sleep(UPDATE_INTERVAL).await;
        }
    }

    /// Any member records a new cluster. Later only the leader writes, because it has the latest
    /// membership.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if the key is another cluster's; those of the registry and the node.
    async fn update(&self, node: &Node) -> Result<()> {
        while !self.try_to_update(node).await? {}
        Ok(())
    }

    /// Returns false if the key has changed meanwhile.
    async fn try_to_update(&self, node: &Node) -> Result<bool> {
        let (mut record, version) = self.read().await?;
        let status = node.status()?;
        let is_leader = status.leader_id.as_ref() == Some(&status.node_id);
        let delete = self.registry.delete_command();
        match &record.cluster_id {
            Some(id) if *id != status.cluster_id => {
                let reason = format!("belongs to another cluster. If that is gone, run: {delete}");
                return Err(self.invalid(&reason));
            }
            Some(_) if !is_leader => return Ok(true),
            _ => {}
        }
        let members: Vec<_> = status.members.into_iter().map(|member| member.address).collect();
        if let [only] = &members[..]
            && let Some(others) = record.forming_without(only)
        {
            return Err(self.invalid(&format!(
                "says that {others} are forming a cluster without this machine. If they should get \
                 its data, stop them, empty their directories, and run: {delete}"
            )));
        }
        if status.not_serving.is_some() || record.members == members {
            return Ok(true);
        }
        record.cluster_id = Some(status.cluster_id);
        record.members = members;
        self.registry.compare_and_set(version, &record.encode()).await
    }

    async fn read(&self) -> Result<(Record, u64)> {
        let Some((value, version)) = self.registry.get().await? else {
            return Ok((Record::default(), 0));
        };
        let record = Record::decode(&value);
        let foreign = || self.invalid("was not written by Quorumlite: choose another key");
        Ok((record.ok_or_else(foreign)?, version))
    }

    fn invalid(&self, reason: &str) -> Error {
        Error::invalid(format!("the key {} {reason}", self.registry))
    }

    fn advise(&self, error: Error) -> Error {
        if error.code() != ErrorCode::JoinFailed {
            return error;
        }
        let key = &self.registry;
        let delete = key.delete_command();
        error.with_advice(format!(
            "these addresses are from {key}. If those machines and their data are gone for good, \
             delete that key to form a new cluster: {delete}"
        ))
    }
}
