//! Answers administrative calls.

use std::time::{Duration, Instant};

use quorumlite_base::env::blocking;
use quorumlite_base::error::Result;
use quorumlite_cluster::codec::policy_from_proto;
use quorumlite_cluster::proto::Method;
use quorumlite_system::Fence;

use crate::backend::Backend;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{
    self, AdminCommand, ContentHash, DropDatabase, KeepVoters, Leave, MemberName, MemberRemoval,
    Records, StoredBackups, from_micros, unsupported,
};
use crate::local::LocalNode;

pub(super) async fn answer(
    backend: &Backend,
    node: &LocalNode,
    call: Call,
    timeout: Option<Duration>,
) -> Result<Option<Body>> {
    let core = node.core()?;
    let deadline = node.handle().deadline(timeout);
    Ok(match call {
        Call::Members(_) => Some(Body::Records(Records::of(core.reporter.ping_members().await))),
        Call::WaitForLeader(_) => Some(Body::Text(core.replica.wait_for_leader(deadline).await?)),
        Call::Command(AdminCommand { command: Some(command) }) => {
            run(node, command, backend.sql().fence, deadline).await?;
            None
        }
        Call::IssueToken(token) | Call::IssueTokenWithReadOnly(token) => {
            let protocol::IssueToken { name, rights, expires_us, databases, read_only } = token;
            let rights = rights.parse()?;
            let expires = expires_us.map(from_micros);
            let issued = core.tokens.issue(&name, rights, expires, databases, read_only, deadline);
            Some(Body::Text(issued.await?))
        }
        Call::UpdateToken(protocol::UpdateToken { name, rights, databases, read_only }) => {
            let rights = rights.as_deref().map(str::parse).transpose()?;
            let databases = databases.map(|list| list.patterns);
            let read_only = read_only.map(|list| list.patterns);
            core.tokens.update(&name, rights, databases, read_only, deadline).await?;
            None
        }
        Call::RevokeToken(name) => core.tokens.revoke(&name, deadline).await.map(|()| None)?,
        Call::Tokens(_) => Some(Body::Records(Records::of(core.tokens.list()))),
        Call::ContentHash(_) => {
            let (hash, index) = core.databases.content_hash().await?;
            Some(Body::ContentHash(ContentHash { hash, index }))
        }
        Call::SyncDatabase(_) => {
            let consensus = core.consensus.clone();
            blocking(move || {
                let store = consensus.store();
                consensus.system_database().flush()?;
                store.sync();
                for (name, _) in &store.catalog() {
                    store.wals().checkpoint(name, false)?;
                }
                Ok(None)
            })
            .await?
        }
        Call::StoredBackups(_) => {
            node.handle().closing.unless(core.backups.list()).await?.map(|all| {
                let backups = all.into_iter().map(Into::into).collect();
                Body::StoredBackups(StoredBackups { backups })
            })
        }
        _ => return Err(unsupported()),
    })
}

/// Runs `command`. Later reads of this node include the log entry that it has added, if any.
async fn run(
    node: &LocalNode,
    command: Command,
    fence: Option<Fence>,
    deadline: Instant,
) -> Result<()> {
    let core = node.core()?;
    let membership = &core.membership;
    // Leaving succeeds without a majority if this node has been removed already.
    let is_local =
        matches!(command, Command::Suspend(_) | Command::Resume(_) | Command::SetToken(_));
    if !is_local && !matches!(command, Command::Leave(_)) {
        core.replica.check_majority(deadline)?;
    }
    let index = match command {
        Command::TransferLeadership(MemberName { node_id }) => {
            return membership.transfer_leadership(&node_id, deadline).await;
        }
        Command::Leave(Leave { force }) => return membership.leave(force, deadline).await,
        Command::SetToken(token) => return core.tokens.set(&token),
        Command::Suspend(_) => {
            core.suspend().await;
            return Ok(());
        }
        Command::Resume(_) => {
            core.resume().await;
            return Ok(());
        }
        Command::Promote(MemberName { node_id }) => {
            membership.change_member(Method::Promote, &node_id, false, deadline).await?
        }
        Command::Demote(MemberRemoval { node_id, force }) => {
            membership.change_member(Method::Demote, &node_id, force, deadline).await?
        }
        Command::RemoveMember(MemberRemoval { node_id, force }) => {
            membership.change_member(Method::RemoveMember, &node_id, force, deadline).await?
        }
        Command::KeepVoters(KeepVoters { policy }) => {
            membership.keep_voters(policy.as_ref().map(policy_from_proto), deadline).await?
        }
        Command::DropDatabase(DropDatabase { name }) => {
            core.databases.drop_database(&name, fence, deadline).await?
        }
        Command::RotateBackupKey(_) => core.backups.rotate_key(&core.writes, deadline).await?,
        Command::ResetClock(_) => {
            let index = membership.reset_clock(deadline).await?;
            core.replica.wait_applied(index, deadline).await?;
            index
        }
    };
    node.advance_to(index);
    Ok(())
}
