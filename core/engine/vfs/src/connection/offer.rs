//! [`Offer`]: lets a lone writer in another process than the node's take the write lock without a
//! request. [`LockSlot`] describes the protocol.

use std::time::Instant;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_pages::proto::{Grant, Reply};
use quorumlite_pages::{LockSlot, OFFER_TIME, OfferState};

use super::{Connection, Lock};

/// What the node has sent with its answer to the connection's last commit.
pub(super) struct Offer {
    /// It holds for as long as the offer does. Its head is the acknowledged version of that commit.
    grant: Grant,
    /// See `Reply.checked_index`.
    checked_index: Option<u64>,
    /// That of the commit.
    fence: Option<i64>,
    /// The node ends it by then, unless it has crashed or is suspended.
    until: Instant,
}

impl Connection {
    /// Keeps the offer in the `reply` to a commit, if there is one.
    pub(super) fn note_offer(&mut self, reply: Reply) {
        self.offer = reply.grant.map(|grant| Offer {
            grant,
            checked_index: reply.checked_index,
            fence: self.options.fence,
            until: env::now() + OFFER_TIME,
        });
    }

    /// Takes the write lock if it is still on offer.
    pub(super) fn take_offer(&mut self, is_early: bool) -> Option<Grant> {
        // A forked child would take the lock in the name of its parent.
        if !self.process.is_current() {
            return None;
        }
        let offer = self.offer.as_ref().filter(|offer| env::now() < offer.until)?;
        let state = if is_early { OfferState::Early } else { OfferState::Confirmed };
        self.change_offer(OfferState::Open, state).then(|| offer.grant.clone())
    }

    /// Confirms an early lock that came from an offer. Returns false if that has ended.
    pub(super) fn confirm_offer(&self) -> bool {
        self.change_offer(OfferState::Early, OfferState::Confirmed)
    }

    /// Releases the write lock if it came from an offer. Returns false if the node must do that.
    pub(super) fn return_offer(&mut self) -> bool {
        let taken = [OfferState::Confirmed, OfferState::Early];
        self.process.is_current()
            && taken.into_iter().any(|state| self.change_offer(state, OfferState::Open))
    }

    /// Confirms a transaction that has changed nothing and releases its lock, if the read lease
    /// proves that the offer's head and fence are still current. The node would do the same.
    pub(super) fn confirm_with_offer(&mut self) -> bool {
        let (Some(offer), Some(files)) = (&self.offer, &self.files) else { return false };
        // A leader's own lease need not require what it has applied.
        let required =
            files.memory.read_lease.index().map(|index| index.max(files.memory.applied()));
        let indexes = required.zip(offer.checked_index);
        let is_current = indexes.is_some_and(|(required, checked)| required <= checked)
            && offer.grant.head.is_some_and(|head| head.version == self.snapshot.state.version)
            && offer.fence == self.options.fence
            && self.options.consistency != Consistency::Linearizable;
        let is_confirmed = is_current && self.return_offer();
        if is_confirmed {
            self.lock = Lock::Free;
        }
        is_confirmed
    }

    fn change_offer(&self, from: OfferState, to: OfferState) -> bool {
        self.offer_slot().is_some_and(|slot| slot.change_offer(from, to))
    }

    /// An offer ends with its link, and the node's next owner uses the same numbers again.
    fn offer_slot(&self) -> Option<LockSlot<'_>> {
        let number = self.offer.as_ref()?.grant.early;
        let memory = &self.files.as_ref()?.memory;
        let is_usable =
            memory.is_writable() && self.has_current_files() && self.client.is_connected();
        is_usable.then(|| memory.lock_slot(number))
    }
}
