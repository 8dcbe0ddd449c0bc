//! [`Client`]: makes the requests of one connection, and outlives the node's process.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Reply, Request};

use crate::interrupt::{Interruption, interrupted, signal_count};
use crate::link::Link;

pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// A commit cannot be interrupted sooner. Most take far less, and an interruption leaves the
/// outcome unknown.
const COMMIT_GRACE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Client {
    pub(crate) link: Option<Box<dyn Link>>,
    /// Requests that have a reply fail without being sent.
    pub(crate) never_blocks: bool,
}

impl Client {
    pub(crate) fn is_connected(&self) -> bool {
        self.link.is_some()
    }

    pub(crate) fn is_in_process(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.is_in_process())
    }

    pub(crate) fn is_guest(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.is_guest())
    }

    /// The files that the node has lent to a guest with its last reply.
    pub(crate) fn take_lent(&mut self) -> Vec<File> {
        self.link.as_mut().map(|link| link.take_lent()).unwrap_or_default()
    }

    /// Opens a link unless there is one.
    pub(crate) fn connect(
        &mut self,
        connect: impl FnOnce() -> io::Result<Box<dyn Link>>,
    ) -> Result<()> {
        if self.link.is_none() {
            self.link = Some(connect().map_err(|cause| match cause.kind() {
                io::ErrorKind::PermissionDenied => Error::new(
                    ErrorCode::ConfigPermission,
                    "this user may not use the node: start `quorumlite run` as the user of the \
                     application, or on Linux as root in a folder that this user can enter",
                ),
                _ => node_gone(cause, Effect::None),
            })?);
        }
        Ok(())
    }

    /// Sends a request that has no reply.
    pub(crate) fn notify(&mut self, call: Call) {
        _ = self.send(call, Duration::ZERO, &|| false);
    }

    /// Sends a request, in which the node may wait `timeout` for other nodes, and returns its
    /// reply.
    pub(crate) fn call(&mut self, call: Call, timeout: Duration) -> Result<Reply> {
        self.call_unless(call, timeout, None)
    }

    /// As [`Client::call`]. An `interruption` ends the link, and so releases the write lock.
    pub(crate) fn call_unless(
        &mut self,
        call: Call,
        timeout: Duration,
        interruption: Option<&Interruption>,
    ) -> Result<Reply> {
        self.check_may_block()?;
        let effect = effect_of(&call);
        let interruption = interruption.zip(grace_time(&call).map(|grace| env::now() + grace));
        let has_stopped = Cell::new(false);
        let signals = signal_count();
        // A caller that can stop runs the signal's handler, and so knows whether to.
        let heeds_signals = effect == Effect::None && !env::caller::can_stop();
        let is_signalled = || heeds_signals && signal_count() != signals;
        let should_stop = || {
            let due = interruption.filter(|(_, earliest)| env::now() >= *earliest);
            has_stopped
                .set(due.is_some_and(|(is_interrupted, _)| is_interrupted() || is_signalled()));
            has_stopped.get()
        };
        let reply = self.send(call, timeout, &should_stop)?.receive(&should_stop);
        let reply = reply.map_err(|cause| {
            self.link = None;
            if has_stopped.get() { interrupted(effect) } else { node_gone(cause, effect) }
        })?;
        let Some(failure) = reply.failure.clone().map(Error::from) else { return Ok(reply) };
        // The node ends a link after it has denied a request.
        if failure.code() == ErrorCode::ConfigPermission {
            self.link = None;
        }
        Err(failure)
    }

    pub(crate) fn check_may_block(&self) -> Result<()> {
        if self.never_blocks {
            let message = "the call would have to wait";
            return Err(Error::of_kind(ErrorKind::Busy, ErrorCode::SQLITE_BUSY, message));
        }
        Ok(())
    }

    fn send(
        &mut self,
        call: Call,
        timeout: Duration,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<&mut Box<dyn Link>> {
        let lost = || node_gone(io::Error::other("the connection was lost"), Effect::None);
        let mut link = self.link.take().ok_or_else(lost)?;
        let request = Request { timeout_ms: timeout.as_millis() as u64, call: Some(call) };
        link.send(request, should_stop).map_err(|cause| node_gone(cause, Effect::None))?;
        Ok(self.link.insert(link))
    }
}

/// How long `call` must have waited before it can be interrupted, if it can be at all.
fn grace_time(call: &Call) -> Option<Duration> {
    match call {
        Call::Open(_) | Call::Refresh(_) | Call::Reach(_) | Call::Lock(_) | Call::Overlay(_) => {
            Some(Duration::ZERO)
        }
        // The active instance of `quorumlite run` must not continue after a commit that may be
        // lost, because some drivers ignore the result.
        Call::Commit(commit) if commit.fence.is_none() => Some(COMMIT_GRACE_TIME),
        Call::AwaitChunks(_) | Call::AwaitPending(_) => Some(COMMIT_GRACE_TIME),
        _ => None,
    }
}

/// What `call` may have done if its reply is lost.
fn effect_of(call: &Call) -> Effect {
    let commit = match call {
        Call::Load(_) => return Effect::Unknown,
        Call::Commit(commit) => Some(commit),
        Call::Resume(resume) => resume.commit.as_ref(),
        _ => None,
    };
    let writes = commit.is_some_and(|commit| !commit.is_chunk() && !commit.is_confirmation());
    if writes { Effect::Unknown } else { Effect::None }
}

/// Whether `error` means that the node has no owner at the moment.
pub(crate) fn is_node_gone(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::NodeUnreachable | ErrorCode::Closed)
}

/// Whether to try again after `error`, because another process may take the node over. If so, this
/// pauses first. `deadline` is set at the first failure, to keep the clock off the common path.
pub(crate) fn should_retry(
    error: &Error,
    deadline: &mut Option<Instant>,
    timeout: Duration,
) -> bool {
    let retries = is_node_gone(error)
        && error.effect() == Effect::None
        && env::now() < *deadline.get_or_insert_with(|| env::now() + timeout);
    if retries {
        env::block_for(RETRY_INTERVAL);
    }
    retries
}

fn node_gone(cause: io::Error, effect: Effect) -> Error {
    let code = match (cause.kind(), effect) {
        (io::ErrorKind::TimedOut, Effect::None) => ErrorCode::Timeout,
        (io::ErrorKind::TimedOut, _) => ErrorCode::TimeoutMaybeApplied,
        _ => ErrorCode::NodeUnreachable,
    };
    let outcome = if effect == Effect::None { "" } else { "the commit may still take effect: " };
    let message = format!(
        "{outcome}cannot reach the node that replicates this database ({cause}): check that its \
         process, such as `quorumlite run`, is running"
    );
    Error::new(code, message).with_effect(effect)
}
