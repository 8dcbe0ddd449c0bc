//! Leadership and membership changes.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_cluster::codec::policy_to_proto;

use super::Node;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::{Empty, KeepVoters, Leave, MemberName, MemberRemoval, body_of};

impl Node {
    /// Waits until the cluster has a leader, and returns its ID.
    ///
    /// # Errors
    /// `Unavailable` (`NO_LEADER`) when the timeout passes.
    pub fn wait_for_leader(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<String>> + Send {
        boxed(
            async move { body_of!(Text, self.ask(Call::WaitForLeader(Empty {}), timeout).await?) },
        )
    }

    /// Transfers leadership to another voter and returns when it leads. The transfer is not
    /// retried.
    ///
    /// # Errors
    /// `Config` if `node_id` is not a member (`CONFIG_MEMBER`) or is a learner, unreachable or
    /// behind (`CONFIG_QUORUM`); `Unavailable` (`NOT_READY`) if it did not take over.
    pub fn transfer_leadership<'a>(
        &'a self,
        node_id: &'a str,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        let member = MemberName { node_id: node_id.to_owned() };
        self.admin(Command::TransferLeadership(member), timeout)
    }

    /// Makes a learner a voter once it has caught up. Does nothing to a voter.
    ///
    /// # Errors
    /// `Config` if it is not a member (`CONFIG_MEMBER`), is unreachable (`CONFIG_QUORUM`) or would
    /// exceed the voter policy (`CONFIG_QUORUM`); `Unavailable` or `Timeout` without a quorum.
    pub async fn promote(&self, node_id: &str, timeout: Option<Duration>) -> Result<()> {
        let member = MemberName { node_id: node_id.to_owned() };
        self.admin(Command::Promote(member), timeout).await
    }

    /// Makes a voter a learner, which keeps its replica but does not vote, even after a restart
    /// with the same options. Does nothing to a learner. `force` works as for
    /// [`Node::remove_member`].
    ///
    /// # Errors
    /// As [`Node::remove_member`].
    pub async fn demote(
        &self,
        node_id: &str,
        force: bool,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let removal = MemberRemoval { node_id: node_id.to_owned(), force };
        self.admin(Command::Demote(removal), timeout).await
    }

    /// Removes a member. It keeps its data, receives no more updates and fails with `NOT_A_MEMBER`,
    /// so close it. It can rejoin with [`Config::join`](crate::Config::join).
    ///
    /// `force` removes it even if the remaining voters have no reachable majority. Writes then wait
    /// until they do.
    ///
    /// # Errors
    /// `Config` for a non-member (`CONFIG_MEMBER`), the last voter (`CONFIG_QUORUM`) or too few
    /// reachable voters (`CONFIG_QUORUM`); `Unavailable` or `Timeout` without a quorum.
    pub async fn remove_member(
        &self,
        node_id: &str,
        force: bool,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let removal = MemberRemoval { node_id: node_id.to_owned(), force };
        self.admin(Command::RemoveMember(removal), timeout).await
    }

    /// Removes this node from its cluster; close it afterwards. Does nothing if it is no longer a
    /// member. `force` works as for [`Node::remove_member`].
    ///
    /// # Errors
    /// As [`Node::remove_member`].
    pub fn leave(
        &self,
        force: bool,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        self.admin(Command::Leave(Leave { force }), timeout)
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
    /// `Config` (`CONFIG_QUORUM`) if it is invalid; `Unavailable` or `Timeout` without a quorum.
    pub fn keep_voters(
        &self,
        policy: Option<VoterPolicy>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            if let Some(policy) = &policy {
                policy.validate()?;
            }
            let policy = policy.as_ref().map(policy_to_proto);
            self.admin(Command::KeepVoters(KeepVoters { policy }), timeout).await
        })
    }
}
