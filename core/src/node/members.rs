//! What an application says about the members of its cluster: who leads, who votes, who goes.

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_cluster::proto::Method;

use crate::node::Node;

/// An administrative call as data, for [`Node::admin`]. A command ignores the fields it has no use for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdminCommand {
    /// The name of the [`Node`] method, such as `promote`.
    pub name: String,
    /// The member to act on.
    pub node_id: String,
    /// The log index to act on.
    pub index: u64,
    /// Whether to skip the method's safety check.
    pub force: bool,
}

impl Node {
    /// Calls a membership or repair method by name. Bindings and the command line tool use this, so
    /// they need no conversion code for each method. Rust applications call the methods directly.
    ///
    /// # Errors
    /// Those of the method; `Config` (`CONFIG_DRIVER`) for an unknown name.
    pub async fn admin(&self, command: AdminCommand, timeout: Option<Duration>) -> Result<()> {
        let AdminCommand { name, node_id, index, force } = command;
        match name.as_str() {
            "transfer_leadership" => self.transfer_leadership(&node_id, timeout).await,
            "promote" => self.promote(&node_id, timeout).await,
            "demote" => self.demote(&node_id, force, timeout).await,
            "remove_member" => self.remove_member(&node_id, force, timeout).await,
            "leave" => self.leave(force, timeout).await,
            "void_command" => self.void_command(index, force, timeout).await,
            "retry_apply" => self.retry_apply(timeout).await,
            "reset_clock" => self.reset_clock(timeout).await,
            _ => Err(Error::config("CONFIG_DRIVER", format!("no administrative command {name}"))),
        }
    }

    /// Waits until some node leads, and returns its id.
    ///
    /// # Errors
    /// `Unavailable` (`NO_LEADER`) when the timeout passes.
    pub fn wait_for_leader(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<String>> + Send {
        boxed(async move {
            self.local.core()?.replica.wait_for_leader(self.local.deadline(timeout)).await
        })
    }

    /// Hands leadership to another voter and returns when it leads. It is asked once.
    ///
    /// # Errors
    /// `Config` where `node_id` is no member (`CONFIG_MEMBER`), is a learner, does not answer or lacks a part
    /// of the log (`CONFIG_TRANSFER`); `Unavailable` (`TRANSFER_FAILED`) where it did not take over.
    pub fn transfer_leadership<'a>(
        &'a self,
        node_id: &'a str,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            self.local
                .core()?
                .membership
                .transfer_leadership(node_id, self.local.deadline(timeout))
                .await
        })
    }

    /// Gives a learner a vote, once it has caught up. Does nothing where it votes already.
    ///
    /// # Errors
    /// `Config` where it is no member (`CONFIG_MEMBER`), does not answer (`CONFIG_QUORUM`), or the cluster
    /// keeps its voters by itself and has them (`CONFIG_VOTERS`); `Unavailable` or `Timeout` without a quorum.
    pub async fn promote(&self, node_id: &str, timeout: Option<Duration>) -> Result<()> {
        self.change_member(Method::Promote, node_id, false, timeout).await
    }

    /// Makes a voter a learner, which keeps its copy and never votes, also after it was opened anew with
    /// the same options. Does nothing where it is one.
    ///
    /// # Errors
    /// As [`Node::remove_member`].
    pub async fn demote(
        &self,
        node_id: &str,
        force: bool,
        timeout: Option<Duration>,
    ) -> Result<()> {
        self.change_member(Method::Demote, node_id, force, timeout).await
    }

    /// Removes a member from the cluster. It keeps its data, is no longer sent anything, and says
    /// `NOT_A_MEMBER`: close it. Opened with [`Config::join`](crate::Config::join) it joins again.
    ///
    /// `force` removes it also where, of the voters that are left, too few answer now: writes then wait until
    /// a majority of them is there.
    ///
    /// # Errors
    /// `Config` where it is no member (`CONFIG_MEMBER`), is the last voter (`CONFIG_LAST_VOTER`), or too few
    /// voters would answer (`CONFIG_QUORUM`); `Unavailable` or `Timeout` without a quorum.
    pub async fn remove_member(
        &self,
        node_id: &str,
        force: bool,
        timeout: Option<Duration>,
    ) -> Result<()> {
        self.change_member(Method::RemoveMember, node_id, force, timeout).await
    }

    /// Removes this node from its cluster; then close it. Does nothing where it is no member any more.
    ///
    /// # Errors
    /// As [`Node::remove_member`].
    pub fn leave(
        &self,
        force: bool,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            self.local.core()?.membership.leave(force, self.local.deadline(timeout)).await
        })
    }

    /// Has the cluster keep so many voters by itself, or, with none, leaves that to the application again, as
    /// it is at first. A setting of the cluster, the same on all nodes.
    ///
    /// Members beyond that number are learners. When a voter has been away for a while, one of them votes in
    /// its place until it has been back for as long. Voters are spread over [`Config::failure_domain`](crate::Config::failure_domain)s. A
    /// member that was opened as a learner, or demoted by a call, is left alone.
    ///
    /// # Errors
    /// `Config` (`CONFIG_VOTERS`) for a policy that makes no sense; `Unavailable` or `Timeout` without a quorum.
    pub fn keep_voters(
        &self,
        policy: Option<VoterPolicy>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            if let Some(policy) = &policy {
                policy.validate()?;
            }
            let index = self
                .local
                .core()?
                .membership
                .keep_voters(policy, self.local.deadline(timeout))
                .await?;
            self.local.saw(index);
            Ok(())
        })
    }

    fn change_member<'a>(
        &'a self,
        method: Method,
        node_id: &'a str,
        force: bool,
        timeout: Option<Duration>,
    ) -> Boxed<'a, Result<()>> {
        boxed(async move {
            let deadline = self.local.deadline(timeout);
            let index = self
                .local
                .core()?
                .membership
                .change_member(method, node_id, force, deadline)
                .await?;
            self.local.saw(index);
            Ok(())
        })
    }
}
