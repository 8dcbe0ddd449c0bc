//! Confirms a write transaction that has changed no page.
//!
//! An UPDATE changes nothing if the row already has its value, and the caller then takes that value
//! for saved. So the version that the transaction saw must have been **current** after it began,
//! and must be **acknowledged**.
//!
//! A confirmation waits among the pending commits like any other, so it is checked after the
//! commits that it has seen and before the later ones. A read lease can then prove that its version
//! is current, and the [`Acknowledger`](crate::routing::acknowledge::Acknowledger) remembers what
//! is acknowledged. Without a lease, the [decider](super::decider) proves both with a majority, and
//! logs nothing.

use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind};
use quorumlite_pages::proto::Change;
use quorumlite_system::Fence;

use crate::replica::Replica;

/// The log index of the base of `change`, if the read lease proves that it and `fence` are current.
pub(super) fn confirm_with_read_lease(
    replica: &Replica,
    change: &Change,
    fence: Option<Fence>,
) -> Option<u64> {
    let consensus = &replica.consensus;
    let required = replica.memory().read_lease.index()?;
    if *consensus.apply.applied().borrow() < required {
        return None;
    }
    consensus.system_database().leases().check_fence(fence).ok()?;
    let state = replica.store().state(&change.database);
    (state.version == change.base_version).then_some(state.index)
}

/// The error of a confirmation, which cannot take effect later.
pub(crate) fn not_confirmed(cause: Error) -> Error {
    if cause.effect() == Effect::None || cause.kind() == ErrorKind::Closed {
        return cause.with_effect(Effect::None);
    }
    let message = "the transaction was not committed, because a majority of the voters did not \
                   confirm in time that it saw current data: run it again";
    Error::new(ErrorCode::Timeout, message)
}
