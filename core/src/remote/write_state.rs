//! [`WriteState`]: what a client keeps about its writes from one owner to the next.

use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_cluster::RequestIds;

use crate::protocol::{Claim, ClaimSet, RequestId};

/// A client's request IDs and lock claims.
pub(crate) struct WriteState {
    request_ids: Arc<RequestIds>,
    pub(super) claims: ClaimSet,
}

/// Replicas keep the result of this request until it is dropped.
pub(crate) struct PendingRequest {
    pub(crate) id: RequestId,
    _unacknowledged: quorumlite_cluster::RequestId,
}

impl WriteState {
    pub(crate) fn new() -> Result<WriteState> {
        Ok(WriteState { request_ids: RequestIds::new()?, claims: ClaimSet::new(Vec::new()) })
    }

    pub(crate) fn begin(&self) -> PendingRequest {
        let id = self.request_ids.begin();
        PendingRequest { id: id.to_external().into(), _unacknowledged: id }
    }

    /// The locks that this client may hold.
    pub(crate) fn claims(&self) -> Vec<Claim> {
        self.claims.to_vec()
    }
}
