//! Leadership and membership changes.

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_cluster::proto::Method;

use crate::node::Node;

/// An administrative call as data, for [`Node::admin`]. Unused fields are ignored.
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

    /// Waits until the cluster has a leader, and returns its ID.
    ///
    /// # Errors
    /// `Unavailable` (`NO_LEADER`) when the timeout passes.
    pub fn wait_for_leader(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<String>> + Send {
        boxed(async move {
            self.backend
                .unported()
                .core()?
                .replica
                .wait_for_leader(self.backend.deadline(timeout))
                .await
        })
    }

    /// Transfers leadership to another voter and returns when it leads. The transfer is not
    /// retried.
    ///
    /// # Errors
    /// `Config` if `node_id` is not a member (`CONFIG_MEMBER`) or is a learner, unreachable or
    /// behind (`CONFIG_TRANSFER`); `Unavailable` (`TRANSFER_FAILED`) if it did not take over.
    pub fn transfer_leadership<'a>(
        &'a self,
        node_id: &'a str,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            self.backend
                .unported()
                .core()?
                .membership
                .transfer_leadership(node_id, self.backend.deadline(timeout))
                .await
        })
    }

    /// Makes a learner a voter once it has caught up. Does nothing to a voter.
    ///
    /// # Errors
    /// `Config` if it is not a member (`CONFIG_MEMBER`), is unreachable (`CONFIG_QUORUM`) or would
    /// exceed the voter policy (`CONFIG_VOTERS`); `Unavailable` or `Timeout` without a quorum.
    pub async fn promote(&self, node_id: &str, timeout: Option<Duration>) -> Result<()> {
        self.change_member(Method::Promote, node_id, false, timeout).await
    }

    /// Makes a voter a learner, which keeps its replica but does not vote, even after a restart
    /// with the same options. Does nothing to a learner.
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

    /// Removes a member. It keeps its data, receives no more updates and fails with `NOT_A_MEMBER`,
    /// so close it. It can rejoin with [`Config::join`](crate::Config::join).
    ///
    /// `force` removes it even if the remaining voters have no reachable majority. Writes then wait
    /// until they do.
    ///
    /// # Errors
    /// `Config` for a non-member (`CONFIG_MEMBER`), the last voter (`CONFIG_LAST_VOTER`) or too few
    /// reachable voters (`CONFIG_QUORUM`); `Unavailable` or `Timeout` without a quorum.
    pub async fn remove_member(
        &self,
        node_id: &str,
        force: bool,
        timeout: Option<Duration>,
    ) -> Result<()> {
        self.change_member(Method::RemoveMember, node_id, force, timeout).await
    }

    /// Removes this node from its cluster; close it afterwards. Does nothing if it is no longer a
    /// member.
    ///
    /// # Errors
    /// As [`Node::remove_member`].
    pub fn leave(
        &self,
        force: bool,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            self.backend
                .unported()
                .core()?
                .membership
                .leave(force, self.backend.deadline(timeout))
                .await
        })
    }

    /// Sets the cluster-wide policy for maintaining the number of voters. `None`, the default,
    /// leaves that to the application.
    ///
    /// Surplus members are learners. One of them replaces a voter that stays unreachable, until
    /// that voter has been back for as long. Voters are spread over
    /// [`Config::failure_domain`](crate::Config::failure_domain)s. Members that were opened as
    /// learners or demoted explicitly are never promoted.
    ///
    /// # Errors
    /// `Config` (`CONFIG_VOTERS`) if it is invalid; `Unavailable` or `Timeout` without a quorum.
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
                .backend
                .unported()
                .core()?
                .membership
                .keep_voters(policy, self.backend.deadline(timeout))
                .await?;
            self.backend.unported().advance_to(index);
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
            let deadline = self.backend.deadline(timeout);
            let index = self
                .backend
                .unported()
                .core()?
                .membership
                .change_member(method, node_id, force, deadline)
                .await?;
            self.backend.unported().advance_to(index);
            Ok(())
        })
    }
}
