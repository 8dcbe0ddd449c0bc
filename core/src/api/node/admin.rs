//! Sends the administrative calls of a [`Node`].

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::Result;

use super::Node;
use crate::backend::Request;
use crate::ipc::protocol::AdminCommand;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::reply::Body;

impl Node {
    /// Runs `command` in the process that owns the node.
    pub(super) fn admin(
        &self,
        command: Command,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<()>> {
        let call = Call::Command(AdminCommand { command: Some(command) });
        boxed(async move { self.ask(call, timeout).await.map(drop) })
    }

    pub(super) fn ask(
        &self,
        call: Call,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<Option<Body>>> {
        boxed(self.backend.ask(Request::Admin(call, timeout)))
    }
}
