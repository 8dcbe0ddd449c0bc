//! [`LockSlot`]: a word of the shared memory, in which the node and one connection race for a write
//! lock without a message.
//!
//! An **early lock** is there until its holder confirms it or the node revokes it.
//!
//! An **offer** is a free lock that the node has set aside for the connection that committed last.
//! That may take it and put it back any number of times. The node ends the offer before it does
//! anything else with the lock, and only then learns whether the connection has it.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

/// How long an offer lasts at most.
pub const OFFER_TIME: Duration = Duration::from_millis(100);

/// The bits of a slot above these have the [`OfferState`], or zeros for an early lock.
const NUMBER_BITS: u32 = 62;

/// What a connection has done with an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OfferState {
    /// It does not have the lock.
    Open = 1,
    /// It has an early lock.
    Early = 2,
    /// It has a lock that cannot be revoked.
    Confirmed = 3,
}

/// The slot of the early lock or the offer with some number, which is not 0.
#[derive(Clone, Copy)]
pub struct LockSlot<'a> {
    pub(crate) word: &'a AtomicU64,
    pub(crate) number: u64,
}

impl OfferState {
    /// The state of the offer in a slot that has `value`, if there is one.
    pub(crate) fn of(value: u64) -> Option<OfferState> {
        let states = [OfferState::Open, OfferState::Early, OfferState::Confirmed];
        states.into_iter().find(|state| *state as u64 == value >> NUMBER_BITS)
    }
}

impl LockSlot<'_> {
    /// Registers the early lock. Returns false if the slot is in use.
    pub fn add_early_lock(self) -> bool {
        self.replace(0, self.number)
    }

    /// Removes the early lock, and returns whether it was still there. Its holder calls this to
    /// confirm it, and the node to revoke it, so only one of them succeeds.
    pub fn take_early_lock(self) -> bool {
        self.number != 0 && self.replace(self.number, 0)
    }

    /// Registers the offer. Returns false if the slot is in use.
    pub fn add_offer(self) -> bool {
        self.replace(0, self.value(OfferState::Open))
    }

    /// `None` once the offer has ended.
    pub fn offer(self) -> Option<OfferState> {
        self.offer_in(self.word.load(SeqCst))
    }

    /// Returns false unless the offer was in the state `from`.
    pub fn change_offer(self, from: OfferState, to: OfferState) -> bool {
        self.replace(self.value(from), self.value(to))
    }

    /// Returns the last state of the offer. If that is `Early`, an ordinary early lock remains.
    pub fn end_offer(self) -> Option<OfferState> {
        let end = |value| match self.offer_in(value)? {
            OfferState::Early => Some(self.number),
            OfferState::Open | OfferState::Confirmed => Some(0),
        };
        self.word.try_update(SeqCst, SeqCst, end).ok().and_then(OfferState::of)
    }

    fn offer_in(self, value: u64) -> Option<OfferState> {
        OfferState::of(value).filter(|state| value == self.value(*state))
    }

    fn value(self, state: OfferState) -> u64 {
        ((state as u64) << NUMBER_BITS) | self.number
    }

    fn replace(self, old: u64, new: u64) -> bool {
        self.word.compare_exchange(old, new, SeqCst, SeqCst).is_ok()
    }
}
