//! The task that finds a client a new owner when its link ends, or makes its process the owner.
//!
//! The directory lock is the only election. The winner connects to its own socket too, so that
//! calls in flight recover in the same way in every process.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::folder::{FileId, replaced};
use quorumlite_cluster::config::{Config, Ports};
use quorumlite_cluster::{StoredIdentity, hex};
use quorumlite_vfs::Mount;

use super::instance::Instance;
use super::options::{check_next_owner, would_lose_options};
use super::start::start;
use crate::api::http;
use crate::ipc::client::{Attachment, Link};
use crate::ipc::protocol::Owner;
use crate::local::LocalNode;

/// The pause between attempts to lock and to connect.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The pause once there has been no owner for [`START_TIMEOUT`].
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long an error is retried if [`is_still_held`] applies.
pub(super) const RELEASE_WAIT: Duration = Duration::from_millis(500);
/// How long a client that lacks options of the node, or is a command of `quorumlite run`, leaves
/// the lock to the others.
const YIELD_TIME: Duration = Duration::from_millis(200);
/// How long a client that could not start the node leaves the lock to the others.
const FAILURE_DELAY: Duration = Duration::from_secs(1);
/// The minimum time for starting the node, however short the handle's timeout is.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a client may take over.
pub(super) enum Eligibility {
    Eligible,
    /// It may not, and reports this error while there is no owner.
    Barred(Error),
    /// Its process owns the node already.
    Owner,
}

struct Takeover {
    config: Config,
    attachment: Arc<Attachment>,
    mount: Arc<Mount>,
    eligibility: Eligibility,
    /// Distinguishes the directory from a copy at the same path.
    folder: Option<FileId>,
}

/// Starts the task, which does not keep the handle open.
pub(super) fn spawn(
    config: Config,
    attachment: Arc<Attachment>,
    mount: Arc<Mount>,
    eligibility: Eligibility,
) {
    let tracker = attachment.task.clone();
    let folder = FileId::at(config.dir()).ok();
    env::spawn_tracked(&tracker, Takeover { config, attachment, mount, eligibility, folder }.run());
}

impl Takeover {
    async fn run(mut self) {
        loop {
            let old = self.attachment.last_link();
            if self.attachment.stop.run_until_cancelled(old.ended()).await.is_none() {
                return;
            }
            match self.reconnect(old.owner()).await {
                Ok(link) => self.attachment.set_link(link),
                Err(error) => return self.attachment.fail(error),
            }
        }
    }

    /// Fails only if the handle has closed or its directory is gone.
    async fn reconnect(&mut self, previous: &Owner) -> Result<Link> {
        let attachment = self.attachment.clone();
        if let Eligibility::Barred(reason) = &self.eligibility {
            attachment.set_obstacle(reason);
        }
        let mut ports =
            Ports { cluster: previous.cluster_port as u16, http: previous.http_port as u16 };
        let omits_http = ports.http != 0 && self.config.http.address.is_none();
        let is_secondary = omits_http
            || (ports.cluster != 0 && self.config.listen.is_none())
            || (previous.is_dial_out && !self.config.is_dial_out())
            || would_lose_options(&self.config, previous)
            || Instance::of(self.config.dir()).is_some();
        let mut with_http = true;
        let earlier_attempts = self.mount.connection_attempts();
        let began = env::now();
        let mut lock_at = if is_secondary { began + YIELD_TIME } else { began };
        let mut retry_until = lock_at + RELEASE_WAIT;
        loop {
            // A failure to read the directory does not prove that it is gone.
            if matches!(self.is_same_directory(previous), Ok(false)) {
                return Err(replaced(self.config.dir()));
            }
            // Sessions and drivers wait in the VFS, and other calls wait for the link.
            let is_needed =
                attachment.has_waiters() || self.mount.connection_attempts() != earlier_attempts;
            // An owner never steps back, so an idle shell must not replace a restarting server.
            let is_due = env::now() >= lock_at && (!is_secondary || is_needed);
            if matches!(self.eligibility, Eligibility::Eligible) && is_due {
                let config = inherit(&self.config, previous, with_http).for_takeover(ports);
                match self.try_own(&config, previous).await {
                    Ok(Some(node)) => {
                        tracing::info!(previous = previous.pid, "this process now owns the node");
                        if let Some(token) = attachment.token.lock().as_deref() {
                            // The last owner has accepted it.
                            _ = node.core().and_then(|core| core.tokens.set(token));
                        }
                        attachment.dialer.promote(node);
                        self.eligibility = Eligibility::Owner;
                    }
                    Ok(None) => retry_until = env::now() + RELEASE_WAIT,
                    Err(_) if attachment.stop.is_cancelled() => {}
                    Err(e) if is_still_held(&e) && env::now() < retry_until => {}
                    Err(error) => {
                        lock_at = env::now() + FAILURE_DELAY;
                        let is_port_taken = error.code() == ErrorCode::ConfigAddressInUse;
                        if is_port_taken && ports != Ports::default() {
                            // Another program may have the port that was chosen for port 0.
                            ports = Ports::default();
                        } else if omits_http && with_http && error.kind() == ErrorKind::Config {
                            // The inherited port or files may be the cause. Other faults, such as a
                            // timeout, may pass, and must not leave the node without its server.
                            tracing::warn!(%error, "trying to take over without the HTTP server");
                            with_http = false;
                            lock_at = env::now();
                        } else {
                            with_http = true;
                        }
                        self.report(&error.context("this process cannot take over the node"));
                    }
                }
            }
            let connect = attachment.dialer.connect(Some(previous), env::now() + START_TIMEOUT);
            match attachment.stop.run_until_cancelled(connect).await.ok_or_else(Error::closed)? {
                Ok(Some(link)) => match self.check_options(link.owner()) {
                    Ok(()) => return Ok(link),
                    Err(error) => {
                        drop(link);
                        self.report(&error);
                        attachment.stop.run_until_cancelled(env::sleep(SLOW_POLL_INTERVAL)).await;
                    }
                },
                Ok(None) => {}
                Err(error) => self.report(&error),
            }
            let is_recent = env::since(began) < START_TIMEOUT;
            let pause = env::sleep(if is_recent { POLL_INTERVAL } else { SLOW_POLL_INTERVAL });
            attachment.stop.run_until_cancelled(pause).await.ok_or_else(Error::closed)?;
        }
    }

    /// A process with other options may have started the node first. Calls then wait for it to exit.
    fn check_options(&self, owner: &Owner) -> Result<()> {
        match self.eligibility {
            Eligibility::Owner => Ok(()),
            _ => check_next_owner(&self.config, owner),
        }
    }

    /// Returns `None` if another process has the lock.
    async fn try_own(&self, config: &Config, previous: &Owner) -> Result<Option<LocalNode>> {
        let deadline = env::now() + config.timeout.max(START_TIMEOUT);
        let start = |directory, slot| {
            boxed(async move {
                self.check_directory(previous)?;
                start(config, directory, slot, deadline, &self.attachment.stop).await
            })
        };
        let Some(node) = LocalNode::open(config, None, deadline, start).await? else {
            return Ok(None);
        };
        // Another handle in this process may have started the node, in a new directory.
        self.check_directory(previous)?;
        Ok(Some(node))
    }

    fn check_directory(&self, previous: &Owner) -> Result<()> {
        if self.is_same_directory(previous)? { Ok(()) } else { Err(replaced(self.config.dir())) }
    }

    /// Whether the path still leads to the node and the cluster that `previous` served.
    fn is_same_directory(&self, previous: &Owner) -> Result<bool> {
        let dir = self.config.dir();
        let Some(stored) = StoredIdentity::read(dir)? else { return Ok(false) };
        Ok(stored.directory_id[..] == previous.directory_id[..]
            && stored.cluster_id.is_some_and(|id| hex(&id) == previous.cluster_id)
            && FileId::at(dir).ok().zip(self.folder).is_none_or(|(now, before)| now == before))
    }

    fn report(&self, error: &Error) {
        if self.attachment.set_obstacle(error) {
            tracing::warn!(%error, "waiting for a process to serve the node");
        }
    }
}

/// The options with which a process would run the node after `owner`: its own, and those of `owner`
/// in place of the omitted ones. Those of the HTTP server are inherited only `with_http`.
fn inherit(config: &Config, owner: &Owner, with_http: bool) -> Config {
    let Some(mut options) = owner.node_options.clone() else { return config.clone() };
    // A node without its HTTP server is better than no node.
    if !with_http || !http::is_installed() {
        options.http = None;
    }
    config.clone().inherit(options)
}

/// Whether a killed owner may have caused `error`. The system can release its directory lock before
/// its ports and its database lock.
pub(super) fn is_still_held(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::ConfigAddressInUse | ErrorCode::ConfigDatabaseInUse)
}
