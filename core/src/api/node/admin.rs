//! Administrative calls, which are the same messages whether this process or another owns the node.

use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::codec::policy_from_proto;
use quorumlite_cluster::proto::Method;
use quorumlite_system::Fence;

use super::Node;
use crate::backend::{Backend, Route};
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{self, ContentHash, Records, StoredBackups, from_micros, unsupported};
use crate::local::LocalNode;

impl Node {
    /// Runs the command `name` (see [`run`]) on a member or a database.
    pub(super) fn admin(
        &self,
        name: &str,
        target: &str,
        force: bool,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<()>> {
        let name = name.to_owned();
        let node_id = target.to_owned();
        let call = Call::Command(protocol::AdminCommand { name, node_id, force });
        boxed(async move { self.ask(call, timeout).await.map(drop) })
    }

    /// Answers `call` here, or sends it to the owner. A call with an effect is sent at most once.
    pub(crate) fn ask(
        &self,
        call: Call,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<Option<Body>>> {
        use Call::{Command, IssueToken, KeepVoters, RevokeToken};
        let has_effect =
            matches!(call, Command(_) | KeepVoters(_) | IssueToken(_) | RevokeToken(_));
        match self.backend.route() {
            Route::Local(node) => boxed(answer(&self.backend, node, call, timeout)),
            Route::Remote(node) if has_effect => boxed(node.call_once(call.into(), timeout)),
            Route::Remote(node) => boxed(node.ask(call.into(), timeout)),
        }
    }
}

async fn answer(
    backend: &Backend,
    node: &LocalNode,
    call: Call,
    timeout: Option<Duration>,
) -> Result<Option<Body>> {
    let core = node.core()?;
    let deadline = node.deadline(timeout);
    Ok(match call {
        Call::Members(_) => Some(Body::Records(Records::of(core.reporter.ping_members().await))),
        Call::WaitForLeader(_) => Some(Body::Text(core.replica.wait_for_leader(deadline).await?)),
        Call::Command(command) => {
            run(node, command, backend.sql().fence, deadline).await?;
            None
        }
        Call::KeepVoters(call) => {
            let policy = call.policy.as_ref().map(policy_from_proto);
            node.advance_to(core.membership.keep_voters(policy, deadline).await?);
            None
        }
        Call::IssueToken(protocol::IssueToken { name, rights, expires_us, databases }) => {
            let rights = rights.parse()?;
            let expires = expires_us.map(from_micros);
            Some(Body::Text(core.tokens.issue(&name, rights, expires, databases, deadline).await?))
        }
        Call::RevokeToken(name) => core.tokens.revoke(&name, deadline).await.map(|()| None)?,
        Call::Tokens(_) => {
            backend.catch_up_at(None).await?;
            Some(Body::Records(Records::of(core.tokens.list())))
        }
        Call::ContentHash(_) => {
            let (hash, index) = core.databases.content_hash().await?;
            Some(Body::ContentHash(ContentHash { hash, index }))
        }
        Call::SyncDatabase(_) => {
            let consensus = core.consensus.clone();
            blocking(move || {
                let store = consensus.store();
                consensus.database().flush()?;
                store.sync();
                for (name, _) in &store.catalog() {
                    store.checkpoint(name, false)?;
                }
                Ok(None)
            })
            .await?
        }
        Call::StoredBackups(_) => node.closing().unless(core.backups.list()).await?.map(|all| {
            let backups = all.into_iter().map(Into::into).collect();
            Body::StoredBackups(StoredBackups { backups })
        }),
        _ => return Err(unsupported()),
    })
}

async fn run(
    node: &LocalNode,
    command: protocol::AdminCommand,
    fence: Option<Fence>,
    deadline: Instant,
) -> Result<()> {
    let protocol::AdminCommand { name, node_id, force } = command;
    let core = node.core()?;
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
