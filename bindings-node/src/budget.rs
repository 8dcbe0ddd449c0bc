//! Limits how long calls may run on the event loop's thread before the loop gets a turn.
//!
//! Awaiting a call that has completed at once does not yield, so a loop of them would starve timers
//! and sockets.

use std::cell::Cell;
use std::time::{Duration, Instant};

const BUDGET: Duration = Duration::from_millis(1);
/// The JavaScript around a call takes time too.
const MIN_CHARGE: Duration = Duration::from_micros(2);

thread_local! {
    static SPENT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

pub(crate) fn is_spent() -> bool {
    SPENT.get() >= BUDGET
}

pub(crate) fn charge<T>(work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let value = work();
    SPENT.set(SPENT.get() + began.elapsed().max(MIN_CHARGE));
    value
}

/// To be called from the event loop.
pub(crate) fn renew() {
    SPENT.set(Duration::ZERO);
}
