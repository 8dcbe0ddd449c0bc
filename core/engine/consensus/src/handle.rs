//! [`RaftHandle`]: the openraft instance, and the translation of its errors.

use std::ops::Deref;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use quorumlite_base::error::{Error, ErrorCode};

use crate::failure::{Failure, stopped};
use crate::instance::Raft;
use crate::member::DirectoryId;
use crate::timing::Timing;
use crate::types::{Metrics, NodeId, TypeConfig};

/// Dereferences to the openraft instance. Clones share it.
#[derive(Clone)]
pub(crate) struct RaftHandle {
    pub(crate) inner: Raft,
    pub(crate) node_id: NodeId,
    pub(crate) directory_id: DirectoryId,
    pub(crate) failure: Failure,
    pub(crate) timing: Timing,
}

impl Deref for RaftHandle {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        &self.inner
    }
}

impl RaftHandle {
    /// The term in which this node leads, or else `LEADER_CHANGED`.
    pub(crate) fn leading_term(&self) -> Result<u64, Error> {
        let metrics = self.server_metrics();
        let metrics = metrics.borrow_watched();
        match metrics.state {
            ServerState::Leader => Ok(metrics.vote.leader_id.term),
            _ => Err(not_leader(metrics.current_leader.clone().filter(|id| *id != metrics.id))),
        }
    }

    pub(crate) fn current_metrics(&self) -> Metrics {
        self.metrics().borrow_watched().clone()
    }

    pub(crate) fn stopped(&self, e: &dyn std::fmt::Display) -> Error {
        self.failure.get().unwrap_or_else(|| stopped(e))
    }

    pub(crate) fn write_error(
        &self,
        e: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
    ) -> Error {
        match e {
            RaftError::Fatal(e) => self.stopped(&e),
            RaftError::APIError(e) => match e {
                ClientWriteError::ForwardToLeader(f) | ClientWriteError::LogEntryDiscarded(f) => {
                    not_leader(f.leader_id)
                }
                ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::EmptyMembership(_),
                ) => Error::new(
                    ErrorCode::ConfigQuorum,
                    "this is the last voter of the cluster and cannot be removed",
                ),
                e => Error::new(
                    ErrorCode::NotReady,
                    format!("the membership cannot be changed now: {e}"),
                ),
            },
        }
    }
}

pub(crate) fn not_leader(leader: Option<NodeId>) -> Error {
    Error::new(ErrorCode::LeaderChanged, "this node is not the leader")
        .with_leader(leader.map(|id| id.as_str().to_owned()))
}
