//! Request IDs, and the lock claims that both sides of a connection track.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::ExternalId;
use quorumlite_cluster::consensus::codec::client_from_bytes;
use quorumlite_sqlite::CommandResult;
use quorumlite_sqlite::leases::ClaimResult;

use super::{Claim, ClaimAction, RequestId};

impl From<ExternalId> for RequestId {
    fn from(id: ExternalId) -> RequestId {
        let ExternalId { client, sequence, acked_below, .. } = id;
        RequestId { client: client.to_be_bytes().to_vec(), sequence, acked_below }
    }
}

impl TryFrom<RequestId> for ExternalId {
    type Error = Error;

    fn try_from(id: RequestId) -> Result<ExternalId> {
        let RequestId { client, sequence, acked_below } = id;
        Ok(ExternalId { client: client_from_bytes(&client)?, sequence, acked_below, resent: false })
    }
}

/// The locks that one client may hold, by holder ID.
pub(crate) struct ClaimSet(Mutex<BTreeMap<i64, Claim>>);

impl ClaimSet {
    pub(crate) fn new(claims: Vec<Claim>) -> ClaimSet {
        ClaimSet(Mutex::new(claims.into_iter().map(|claim| (claim.holder, claim)).collect()))
    }

    pub(crate) fn to_vec(&self) -> Vec<Claim> {
        self.0.lock().values().cloned().collect()
    }

    /// Runs `write`, which performs `action`. The claim is recorded first, because the write may be
    /// applied even if this future is dropped.
    pub(crate) async fn track(
        &self,
        claim: Claim,
        action: ClaimAction,
        write: impl Future<Output = CommandResult>,
    ) -> CommandResult {
        let holder = claim.holder;
        let was_recorded = self.0.lock().insert(holder, claim).is_some();
        let result = write.await;
        let may_hold = match &result {
            Ok(results) => matches!(
                results.last().and_then(|last| ClaimResult::of(&last.rows)),
                Some(ClaimResult::Held { .. })
            ),
            // After a failed release the lease expires.
            Err(error) => action != ClaimAction::Release && (was_recorded || error.maybe_applied()),
        };
        if !may_hold {
            self.0.lock().remove(&holder);
        }
        result
    }
}
