//! [`Node::admin`]: runs the membership and repair commands, in this process or in the owner.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::proto::Method;
use quorumlite_system::Fence;

use super::Node;
use crate::backend::Route;
use crate::local::LocalNode;
use crate::protocol;
use crate::protocol::admin_call::Call;

/// An administrative call as data, for [`Node::admin`]. Unused fields are ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdminCommand {
    /// The name of the [`Node`] method, such as `promote`.
    pub name: String,
    /// The member or the database to act on.
    pub node_id: String,
    /// Whether to skip the method's safety check.
    pub force: bool,
}

impl AdminCommand {
    pub(super) fn named(name: &str) -> AdminCommand {
        AdminCommand::on_member(name, "")
    }

    pub(super) fn on_member(name: &str, node_id: &str) -> AdminCommand {
        AdminCommand { name: name.to_owned(), node_id: node_id.to_owned(), force: false }
    }
}

impl Node {
    /// Calls a membership, lifecycle or repair method by name. Bindings and the command line tool use this, so
    /// they need no conversion code for each method. Rust applications call the methods directly.
    ///
    /// # Errors
    /// Those of the method; `Config` (`CONFIG_INVALID`) for an unknown name. If another process owns
    /// the node and exits during the call, each method fails with `Unavailable` (`ATTACH_FAILED`)
    /// and may have taken effect.
    pub fn admin(
        &self,
        command: AdminCommand,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            match self.backend.route() {
                Route::Local(node) => run(node, command, self.backend.sql().fence, timeout).await,
                Route::Remote(node) => {
                    let AdminCommand { name, node_id, force } = command;
                    let command = protocol::AdminCommand { name, node_id, force };
                    node.call_once(Call::Command(command).into(), timeout).await.map(drop)
                }
            }
        })
    }
}

async fn run(
    node: &LocalNode,
    command: AdminCommand,
    fence: Option<Fence>,
    timeout: Option<Duration>,
) -> Result<()> {
    let AdminCommand { name, node_id, force } = command;
    let (core, deadline) = (node.core()?, node.deadline(timeout));
    let membership = &core.membership;
    let position = match name.as_str() {
        "transfer_leadership" => return membership.transfer_leadership(&node_id, deadline).await,
        "leave" => return membership.leave(force, deadline).await,
        "suspend" => {
            core.suspend().await;
            return Ok(());
        }
        "resume" => {
            core.resume().await;
            return Ok(());
        }
        "promote" => membership.change_member(Method::Promote, &node_id, false, deadline).await?,
        "demote" => membership.change_member(Method::Demote, &node_id, force, deadline).await?,
        "remove_member" => {
            membership.change_member(Method::RemoveMember, &node_id, force, deadline).await?
        }
        "drop_database" => core.databases.drop_database(&node_id, fence, deadline).await?,
        "reset_clock" => {
            let position = membership.reset_clock(deadline).await?;
            core.replica.wait_applied(position, deadline).await?;
            position
        }
        _ => {
            return Err(Error::invalid(format!("unknown administrative command {name}")));
        }
    };
    node.advance_to(position);
    Ok(())
}
