//! A client's writes. The client creates their request IDs, so a new owner applies none twice.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::boxed::Boxed;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{ExecuteResult, Statement};

use super::RemoteNode;
use crate::local::WriteOptions;
use crate::protocol::{Claim, RequestId};

/// A client's request IDs and lock claims.
pub(crate) struct WriteState {}

/// Replicas keep the result of this request until it is dropped.
pub(crate) struct PendingRequest {
    pub(crate) id: RequestId,
}

impl WriteState {
    pub(crate) fn new() -> Result<WriteState> {
        todo!()
    }

    pub(crate) fn begin(&self) -> PendingRequest {
        todo!()
    }

    /// The locks that this client may hold.
    pub(crate) fn claims(&self) -> Vec<Claim> {
        todo!()
    }
}

impl RemoteNode {
    pub(crate) fn write(
        &self,
        statements: Arc<[Statement]>,
        options: WriteOptions,
    ) -> Boxed<'_, Result<Vec<ExecuteResult>>> {
        todo!()
    }

    /// Returns the outcome of a command that a lost owner may have proposed, or `None` if it will
    /// never be applied. If no owner answers in time, the error's effect is unknown.
    pub(crate) async fn resolve(
        &self,
        request: &PendingRequest,
        deadline: Instant,
    ) -> Result<Option<Vec<ExecuteResult>>> {
        todo!()
    }
}
