//! The lock claims that both sides of a connection track.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_system::leases::{Claim, ClaimResult};
use quorumlite_system::{Action, CommandResult};

/// The limit on one client's locks, which bounds the owner's memory and the size of a `Hello`.
const MAX_CLAIMS: usize = 10_000;

/// The claim that `action` takes, renews or releases.
pub(crate) fn claim_of(action: &Action) -> Option<&Claim> {
    match action {
        Action::TakeLock(claim) | Action::RenewLock(claim) | Action::ReleaseLock(claim) => {
            Some(claim)
        }
        _ => None,
    }
}

/// The locks that one client may hold, by holder ID.
pub(crate) struct ClaimSet(Mutex<BTreeMap<i64, Claim>>);

impl ClaimSet {
    /// Ignores claims beyond the limit, whose leases then expire.
    pub(crate) fn new(claims: Vec<Claim>) -> ClaimSet {
        let claims = claims.into_iter().take(MAX_CLAIMS);
        ClaimSet(Mutex::new(claims.map(|claim| (claim.holder, claim)).collect()))
    }

    pub(crate) fn to_vec(&self) -> Vec<Claim> {
        self.0.lock().values().cloned().collect()
    }

    /// Runs `write`, which performs `action`. Its claim is recorded first, because the write may be
    /// applied even if this future is dropped.
    pub(crate) async fn track(
        &self,
        action: &Action,
        write: impl Future<Output = CommandResult>,
    ) -> CommandResult {
        let Some(claim) = claim_of(action) else { return write.await };
        let holder = claim.holder;
        let is_release = matches!(action, Action::ReleaseLock(_));
        let was_recorded = is_release || self.record(claim.clone())?;
        let result = write.await;
        let may_hold = match &result {
            Ok(results) => matches!(
                results.last().and_then(|last| ClaimResult::of(&last.rows)),
                Some(ClaimResult::Held { .. })
            ),
            // After a failed release the lease expires.
            Err(error) => !is_release && (was_recorded || error.maybe_applied()),
        };
        if !may_hold {
            self.0.lock().remove(&holder);
        }
        result
    }

    /// Returns whether the claim was recorded already.
    fn record(&self, claim: Claim) -> Result<bool> {
        let mut claims = self.0.lock();
        if claims.len() >= MAX_CLAIMS && !claims.contains_key(&claim.holder) {
            let message = format!("a client can hold at most {MAX_CLAIMS} locks: release some");
            return Err(Error::new(ErrorCode::BusyLimit, message));
        }
        Ok(claims.insert(claim.holder, claim).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_set_refuses_only_new_claims() {
        let claim = |holder: i64| Claim { holder, ..Claim::default() };
        let claims = ClaimSet::new((0..=MAX_CLAIMS as i64).map(claim).collect());
        assert_eq!(claims.to_vec().len(), MAX_CLAIMS);
        for (action, code) in [
            (claim(-1).take(), "BUSY_LIMIT"),
            (claim(0).renew(), "CLOSED"),
            (claim(0).release(), "CLOSED"),
            (claim(-1).take(), "CLOSED"),
        ] {
            let result = claims.track(&action, async { Err(Error::closed()) }).await;
            assert_eq!(result.unwrap_err().code().as_str(), code);
        }
    }
}
