//! [`Node::open`]: shares a node in this process, or else locks the directory and starts one, or
//! else connects to the process that has the lock.

mod client;
pub(crate) mod instance;
mod options;
mod start;
mod takeover;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use instance::Instance;
use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::temporary_folder::{Claim, TemporaryFolder};
use quorumlite_base::host::{descriptors, fork};
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{LockFile, canonical};
use quorumlite_system::Fence;
use takeover::{Eligibility, POLL_INTERVAL, RELEASE_WAIT, is_still_held};
use tokio_util::sync::CancellationToken;

use crate::api::driver::{apply_url, close_obstructing};
use crate::api::node::Node;
use crate::host::stored_cluster_id;
use crate::ipc::client::Dialer;
use crate::local::LocalNode;

/// How often in a row the lock file must say that its holder accepts no clients. A new holder needs
/// a moment to replace the text of the previous one.
const MAX_REFUSALS: u32 = 20;

/// How long opening waits for an owner with other options to exit, as it does during a restart.
const HANDOVER_WAIT: Duration = Duration::from_secs(5);
const HANDOVER_PAUSE: Duration = Duration::from_millis(100);

impl Node {
    /// Opens a data directory as a standalone database or as a member of a cluster, and returns
    /// when the node is ready. The directory `:memory:` gives a standalone database in a temporary
    /// folder, which is discarded with its last handle.
    ///
    /// Call it on a tokio runtime that lives as long as the node.
    ///
    /// The first process that opens a directory owns the node. Later ones are its clients, with the
    /// same API, and one of them takes over when the owner exits (`docs/concepts/processes.md`).
    /// A client may omit the node's options, and fails if it passes others than the owner's.
    /// Under `quorumlite run`, the directory of a managed file opens without any further option.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # async fn example() -> Result<()> {
    /// let standalone = Node::open(Config::new("data/app")).await?;
    ///
    /// // Each member has its own `listen` address, and the same `peers` and `secret`.
    /// let peers = ["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"];
    /// let secret = std::env::var("DB_SECRET").unwrap_or_default();
    /// let config = Config::new("data/n1").listen(peers[0]).peers(peers).secret(secret);
    /// let member = Node::open(config).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Config` for invalid options or an unusable directory, `Forbidden` if the cluster rejects
    /// this node, `Unavailable` if the cluster or the owner is unreachable, `Corruption` if the
    /// directory is damaged.
    pub fn open(config: Config) -> impl Future<Output = Result<Node>> + Send {
        boxed(async move {
            let config = apply_url(config)?;
            config.validate()?;
            // Spawn a task, so that a half-opened directory is closed even if the caller cancels.
            let abandoned = CancellationToken::new();
            let _waiting = abandoned.clone().drop_guard();
            env::spawn(open_database(config, abandoned)).await.unwrap_or_else(|e| {
                let message = format!("opening the node did not complete: {e}");
                Err(Error::new(ErrorCode::Internal, message))
            })
        })
    }
}

/// Opens the node, and chooses the database of the handle.
async fn open_database(config: Config, abandoned: CancellationToken) -> Result<Node> {
    let name = config.database.clone();
    let has_timeout = config.has_timeout;
    let consistency = config.consistency;
    let offline_writes = config.offline_writes;
    let token = config.token_to_set().map(str::to_owned);
    let node = boxed(open(config, abandoned)).await?;
    let node = Node::on(node.backend.clone().with(|sql| {
        sql.has_timeout = has_timeout;
        sql.consistency = consistency;
        sql.offline_writes = offline_writes;
    }));
    match prepare(&node, token, name).await {
        Err(error) => node.close().await.and(Err(error)),
        prepared => prepared,
    }
}

/// Checks the options of a new handle against its `node`, which may have been running already.
async fn prepare(node: &Node, token: Option<String>, database: Option<String>) -> Result<Node> {
    if node.backend.sql().offline_writes && !node.backend.is_dial_out() {
        return Err(Error::invalid(
            "offline_writes is only for dial-out replicas: set role=\"learner\" and join, and omit \
             listen",
        ));
    }
    if let Some(token) = token {
        node.set_token(&token).await?;
    }
    let Some(name) = database else { return Ok(node.clone()) };
    node.check_exists(&name).await?;
    Ok(node.sibling(&name).node())
}

async fn open(config: Config, abandoned: CancellationToken) -> Result<Node> {
    fork::check_clean_fork()?;
    // Otherwise a socket could get the descriptor of a closed standard stream.
    if let Err(e) = descriptors::fill_standard() {
        tracing::warn!(error = %e, "cannot reserve file descriptors 0 to 2");
    }
    if config.client_only && LockFile::of(config.dir()).is_free() {
        return Err(not_running(&config));
    }
    let memory = TemporaryFolder::named(config.dir())?;
    let config = match &memory {
        Some(claim) => config.in_memory(claim.0.path()),
        None => {
            // Resolve the path once, because a symbolic link in it may change.
            let dir = canonical(config.dir())?;
            config.at(dir)
        }
    };
    if !config.client_only {
        close_obstructing(&config).await;
    }
    let has_cluster = stored_cluster_id(config.dir()).is_some();
    let deadline = env::now() + config.opening_timeout(has_cluster);
    let fence = Instance::of(config.dir()).and_then(|instance| instance.fence);
    let opening = Opening { config, memory, deadline, abandoned, fence };
    if opening.config.may_be_client() || opening.config.client_only {
        return opening.own_or_connect().await;
    }
    let local = if fence.is_none() { opening.try_own().await? } else { None };
    local.map(Node::new).ok_or_else(|| LockFile::of(opening.config.dir()).in_use())
}

/// One call of [`Node::open`].
struct Opening {
    config: Config,
    memory: Option<Arc<Claim>>,
    deadline: Instant,
    abandoned: CancellationToken,
    /// Only a client's writes are fenced, so a process with a fence never owns the node.
    fence: Option<Fence>,
}

impl Opening {
    /// Returns `None` if another process has the lock.
    async fn try_own(&self) -> Result<Option<LocalNode>> {
        let Opening { config, memory, deadline, abandoned, .. } = self;
        let start =
            |directory, slot| boxed(start::start(config, directory, slot, *deadline, abandoned));
        LocalNode::open(config, memory.clone(), *deadline, start).await
    }

    /// Tries both until the deadline, because the lock's holder may be starting or closing.
    async fn own_or_connect(&self) -> Result<Node> {
        let config = &self.config;
        let lock_file = LockFile::of(config.dir());
        let forked = FileId::at(config.dir()).ok().and_then(|id| fork::check_may_own(id).err());
        let dialer = Dialer::new(config, forked.is_some(), self.fence)?;
        let mut eligibility = match forked {
            _ if config.client_only => Eligibility::Barred(not_running(config)),
            _ if self.fence.is_some() => Eligibility::Barred(not_supervised(config)),
            Some(error) => Eligibility::Barred(error),
            None => Eligibility::Eligible,
        };
        let mut host = None;
        let mut retry_until = env::now();
        let mut refusals = 0;
        let began = env::now();
        let mut deadline = self.deadline;
        // The other half is left for starting the node.
        let handover_until = began + HANDOVER_WAIT.min(deadline.duration_since(began) / 2);
        loop {
            match &eligibility {
                Eligibility::Eligible => match self.try_own().await {
                    Ok(Some(local)) if is_test_client(config) && !lock_file.refuses_clients() => {
                        host = Some(local);
                        eligibility = Eligibility::Owner;
                        deadline = env::now() + config.timeout;
                    }
                    Ok(Some(local)) => return Ok(Node::new(local)),
                    Ok(None) => retry_until = env::now() + RELEASE_WAIT,
                    Err(e) if is_still_held(&e) && env::now() < retry_until => {}
                    Err(e) => return Err(e),
                },
                // A supervisor may be about to take the node over.
                Eligibility::Barred(_)
                    if self.fence.is_some() && env::since(began) < RELEASE_WAIT => {}
                Eligibility::Barred(error) if lock_file.is_free() => return Err(error.clone()),
                _ => {}
            }
            let connect = dialer.connect(None, deadline);
            let connected = self.abandoned.run_until_cancelled(connect).await;
            if let Some(link) = connected.ok_or_else(Error::closed)?? {
                if host.is_none()
                    && let Err(error) = options::check_first_owner(config, link.owner()).await
                {
                    let may_pass = error.code() == ErrorCode::ConfigInUse && !config.client_only;
                    if !may_pass || env::now() >= handover_until {
                        return Err(error);
                    }
                    drop(link);
                    env::sleep(HANDOVER_PAUSE).await;
                    continue;
                }
                if link.is_other_user() && matches!(eligibility, Eligibility::Eligible) {
                    eligibility = Eligibility::Barred(other_user());
                }
                return client::open(config, dialer, link, eligibility, host).await;
            }
            refusals = if lock_file.refuses_clients() { refusals + 1 } else { 0 };
            if refusals >= MAX_REFUSALS || env::now() >= deadline {
                return Err(if refusals > 0 { lock_file.in_use() } else { not_accepting(config) });
            }
            env::sleep(POLL_INTERVAL).await;
        }
    }
}

fn is_test_client(config: &Config) -> bool {
    config.through_socket || std::env::var_os("QUORUMLITE_TEST_CLIENT").is_some_and(|on| on == "1")
}

fn not_running(config: &Config) -> Error {
    let message = format!("no node is running in {}", config.dir().display());
    Error::new(ErrorCode::AttachFailed, message)
}

fn not_supervised(config: &Config) -> Error {
    let message = format!(
        "the `quorumlite run` that started this process no longer holds the node in {}: end this \
         process",
        config.dir().display()
    );
    Error::new(ErrorCode::AttachFailed, message)
}

fn other_user() -> Error {
    let message = "this process cannot take over the node from a different user, who would lose \
                   access to its socket and files: run it as that user";
    Error::new(ErrorCode::ConfigPermission, message)
}

fn not_accepting(config: &Config) -> Error {
    let message = format!(
        "{} has locked {} but accepts no connections: it is suspended, is still starting, runs \
         another version of Quorumlite, is in another network namespace, is out of file \
         descriptors, or cannot create a socket in that directory (see its log)",
        LockFile::of(config.dir()).holder(),
        config.dir().display()
    );
    Error::new(ErrorCode::AttachFailed, message)
}
