//! [`Attachment`]: a client's current link, which its handle reads and its takeover task replaces.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{LockFile, RequestIds};
use quorumlite_system::Fence;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::link::Link;
use crate::ipc::protocol::{ClaimSet, Hello, Owner, to_micros};
use crate::local::LocalNode;

/// Creates a client's links, and holds what each new owner must learn about the client.
pub(crate) struct Dialer {
    dir: PathBuf,
    timeout: Duration,
    pub(super) request_ids: Arc<RequestIds>,
    pub(crate) claims: ClaimSet,
    keeps_open: bool,
    pub(crate) fence: Option<Fence>,
    promoted: OnceLock<LocalNode>,
}

impl Dialer {
    pub(crate) fn new(
        config: &Config,
        keeps_open: bool,
        fence: Option<Fence>,
    ) -> Result<Arc<Dialer>> {
        Ok(Arc::new(Dialer {
            dir: config.dir().to_owned(),
            timeout: config.timeout,
            request_ids: RequestIds::new()?,
            claims: ClaimSet::new(Vec::new()),
            keeps_open,
            fence,
            promoted: OnceLock::new(),
        }))
    }

    /// Makes one attempt to connect; `None` if no owner accepts yet.
    pub(crate) async fn connect(
        &self,
        previous: Option<&Owner>,
        deadline: Instant,
    ) -> Result<Option<Link>> {
        let hello = Hello {
            keeps_open: self.keeps_open,
            fence: self.fence,
            timeout_us: to_micros(self.timeout),
            claims: self.claims.to_vec(),
            directory_id: previous.map(|owner| owner.directory_id.clone()).unwrap_or_default(),
            ..Hello::default()
        };
        Link::connect(&self.dir, hello, deadline).await
    }

    pub(super) fn promoted(&self) -> Option<&LocalNode> {
        self.promoted.get()
    }

    /// Sends new calls to `node`.
    pub(crate) fn promote(&self, node: LocalNode) {
        self.promoted.get_or_init(|| node);
    }
}

/// Outlives the handle until closing has finished.
pub(crate) struct Attachment {
    pub(crate) dialer: Arc<Dialer>,
    /// Cancelled when the handle needs no further link.
    pub(crate) stop: CancellationToken,
    /// The takeover task.
    pub(crate) task: TaskTracker,
    /// The last token that this handle has given to an owner. It also applies after a takeover.
    pub(crate) token: Mutex<Option<String>>,
    link: watch::Sender<Link>,
    /// Why there is no new link yet.
    obstacle: Mutex<Option<Error>>,
    /// Why there will never be one.
    failure: OnceLock<Error>,
}

impl Attachment {
    pub(crate) fn new(dialer: Arc<Dialer>, link: Link) -> Arc<Attachment> {
        Arc::new(Attachment {
            dialer,
            stop: CancellationToken::new(),
            task: TaskTracker::new(),
            token: Mutex::new(None),
            link: watch::Sender::new(link),
            obstacle: Mutex::new(None),
            failure: OnceLock::new(),
        })
    }

    pub(crate) fn last_link(&self) -> Link {
        self.link.borrow().clone()
    }

    pub(crate) fn set_link(&self, link: Link) {
        *self.obstacle.lock() = None;
        self.link.send_replace(link);
    }

    /// Whether a call is waiting for the next link.
    pub(crate) fn has_waiters(&self) -> bool {
        self.link.receiver_count() > 0
    }

    /// Sets the explanation for calls that time out. Returns true if its code has changed.
    pub(crate) fn set_obstacle(&self, error: &Error) -> bool {
        self.obstacle.lock().replace(error.clone()).is_none_or(|old| old.code() != error.code())
    }

    /// Fails all calls that wait for a link, now and later.
    pub(crate) fn fail(&self, error: Error) {
        self.failure.get_or_init(|| error);
        self.stop.cancel();
    }

    pub(super) async fn link(&self, deadline: Instant) -> Result<Link> {
        let link = self.last_link();
        // Boxed, because every call creates this future.
        if link.has_ended() { Box::pin(self.next_link(&link, deadline)).await } else { Ok(link) }
    }

    pub(super) async fn next_link(&self, old: &Link, deadline: Instant) -> Result<Link> {
        let next = async {
            old.ended().await;
            let mut links = self.link.subscribe();
            links.wait_for(|link| !link.has_ended()).await.ok().map(|link| link.clone())
        };
        let next = env::timeout_at(deadline, self.stop.run_until_cancelled(next)).await;
        let next = next.map_err(|_| self.no_owner())?.flatten();
        next.ok_or_else(|| self.failure.get().cloned().unwrap_or_else(Error::closed))
    }

    pub(super) fn no_owner(&self) -> Error {
        let dir = &self.dialer.dir;
        let mut message = format!(
            "timed out waiting for a process to take over the node in {} from process {}",
            dir.display(),
            self.last_link().owner().pid
        );
        let lock_file = LockFile::of(dir);
        if !lock_file.is_free() {
            message = format!("{message}; {} has locked the directory", lock_file.holder());
        }
        if let Some(obstacle) = &*self.obstacle.lock() {
            message = format!("{message}; {}", obstacle.message());
        }
        Error::new(ErrorCode::Timeout, message)
    }

    /// Stops the takeover task and disconnects. No promotion happens afterwards.
    pub(super) async fn close(&self) {
        self.stop.cancel();
        self.task.close();
        self.task.wait().await;
        self.last_link().close();
    }
}
