//! [`Link`]: one handle's connections to one owner.

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::Boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};

use crate::protocol::{Hello, Owner, Reply, request};

/// Why a call has no reply.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The owner is closing or gone, and did not start the call.
    NotStarted,
    /// The connection ended. The call may have run.
    Lost,
    /// The owner is silent, and the call may still run. A `Timeout` that names its process ID.
    Unresponsive(Error),
    /// The call cannot be sent to any owner, for example because of its size.
    Rejected(Error),
}

/// Clones share the connections. A link never reconnects.
#[derive(Clone)]
pub(crate) struct Link {}

impl Link {
    /// Makes one attempt to connect; `None` if no owner accepts yet. Sets the versions and the
    /// process ID of `hello`. Calls `on_position` with each reply's position before delivering it.
    pub(crate) async fn connect(
        dir: &Path,
        hello: Hello,
        deadline: Instant,
        on_position: Box<dyn Fn(u64) + Send + Sync>,
    ) -> Result<Option<Link>> {
        todo!()
    }

    pub(crate) fn owner(&self) -> &Owner {
        todo!()
    }

    /// Sends one call. The owner enforces `timeout`. Dropping the future cancels the call, and
    /// releases any object that it creates.
    pub(crate) fn call<'a>(
        &'a self,
        body: &'a request::Body,
        timeout: Option<Duration>,
    ) -> Boxed<'a, Result<Reply, CallError>> {
        todo!()
    }

    /// Like [`Link::call`], on a thread that may have no runtime. Runs the checks of `cancel`.
    /// Returns `None`, and cancels the call, if it has no reply within `limit` for any reason.
    pub(crate) fn call_blocking(
        &self,
        body: &request::Body,
        timeout: Option<Duration>,
        limit: Duration,
        cancel: &Cancel,
    ) -> Option<Reply> {
        todo!()
    }

    /// Takes ownership of an object that a reply names.
    pub(crate) fn object(&self, id: u64) -> RemoteObject {
        RemoteObject { link: self.clone(), id }
    }

    pub(crate) fn has_ended(&self) -> bool {
        todo!()
    }

    /// Waits until the main connection has ended.
    pub(crate) async fn ended(&self) {
        todo!()
    }

    /// Disconnects. The owner then drops this client's objects and releases its locks.
    pub(crate) fn close(&self) {
        todo!()
    }
}

/// An object in the owner. Dropping this releases it at once.
pub(crate) struct RemoteObject {
    pub(crate) link: Link,
    pub(crate) id: u64,
}

impl RemoteObject {
    /// Releases an object that holds no lock or snapshot with the next request, to save a message.
    pub(crate) fn release_later(self) {
        todo!()
    }
}
