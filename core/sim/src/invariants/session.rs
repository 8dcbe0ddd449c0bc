//! A handle reads its own writes, and never reads something older than it has read before (Terry et
//! al., "Session Guarantees for Weakly Consistent Replicated Data", 1994;
//! `docs/concepts/consistency.md`,
//! "session").

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use crate::identity::current_node;
use crate::trace::require;

/// The highest value of a monotonic counter that one handle has seen.
#[derive(Default)]
pub struct Seen(AtomicI64);

impl Seen {
    /// The minimum value for a read that starts now.
    pub fn floor(&self) -> i64 {
        self.0.load(Relaxed)
    }

    pub fn raise(&self, count: i64) {
        self.0.fetch_max(count, Relaxed);
    }

    /// A call that began at `floor` has seen `count`.
    pub fn check(&self, floor: i64, count: i64) {
        require!(
            count >= floor,
            "{} had seen the counter at {floor}, and sees it at {count}",
            current_node()
        );
        self.raise(count);
    }
}
