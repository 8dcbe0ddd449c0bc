//! [`ActiveRead`]: the deadline and cancellation of the current thread's read.

use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;

use crate::runtime::context;
use crate::runtime::context::{CallbackScope, ReadState};

/// Steps within instructions between two checks; less than a millisecond.
const STEPS_PER_CHECK: u64 = 20_000;
/// How often the caller's cancellation callback is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Marks this thread's SQLite calls as one read until dropped.
pub struct ActiveRead {
    /// The outer read, if a callback started this one.
    outer: Option<ReadState>,
    outer_was_aborted: bool,
}

enum Check {
    Continue,
    End,
    Poll(Cancel),
}

impl ActiveRead {
    pub fn begin(deadline: Instant, cancel: &Cancel) -> ActiveRead {
        let next_poll = cancel.has_check().then(|| env::now() + POLL_INTERVAL);
        let read = ReadState { deadline, cancel: cancel.clone(), next_poll };
        ActiveRead {
            outer: context::with(|c| c.read.replace(Some(read))),
            outer_was_aborted: context::with(|c| c.aborted.take()),
        }
    }

    /// Replaces the deadline.
    pub(crate) fn set_deadline(deadline: Instant) {
        context::with(|c| {
            let read = &mut *c.read.borrow_mut();
            if let Some(read) = read {
                read.deadline = deadline;
            }
        });
    }

    /// Whether this thread is within a read.
    pub(crate) fn is_active() -> bool {
        context::with(|c| c.read.borrow().is_some())
    }

    /// As [`ActiveRead::should_stop`], without running callbacks.
    pub fn has_ended() -> bool {
        let has_ended = |read: &ReadState| env::now() >= read.deadline || read.cancel.ended();
        context::with(|c| c.read.borrow().as_ref().is_some_and(has_ended))
    }

    /// Whether the read of this thread must end.
    pub(crate) fn should_stop() -> bool {
        ActiveRead::poll_ended() || CallbackScope::interrupts()
    }

    /// Counts `steps` within one instruction, and returns whether this thread's read, if any, may
    /// continue. May run the cancellation callback.
    pub(crate) fn continues_after(steps: u64) -> bool {
        let steps = context::with(|c| c.steps_since_check.get()).saturating_add(steps);
        let is_due = steps >= STEPS_PER_CHECK;
        context::with(|c| c.steps_since_check.set(if is_due { 0 } else { steps }));
        if is_due && ActiveRead::poll_ended() {
            context::with(|c| c.aborted.set(true));
        }
        !context::with(|c| c.aborted.get())
    }

    /// Whether the read was cancelled within an instruction. SQLite ignores some failures there, so
    /// later results are invalid.
    pub(crate) fn was_aborted() -> bool {
        context::with(|c| c.aborted.get())
    }

    fn poll_ended() -> bool {
        match context::with(|c| {
            c.read.borrow_mut().as_mut().map_or(Check::Continue, ReadState::check)
        }) {
            Check::Continue => false,
            Check::End => true,
            Check::Poll(cancel) => {
                cancel.run_check();
                cancel.ended()
            }
        }
    }
}

impl Drop for ActiveRead {
    fn drop(&mut self) {
        context::with(|c| c.read.replace(self.outer.take()));
        context::with(|c| c.aborted.set(self.outer_was_aborted));
    }
}

impl ReadState {
    fn check(&mut self) -> Check {
        let now = env::now();
        if now >= self.deadline || self.cancel.ended() {
            return Check::End;
        }
        match &mut self.next_poll {
            Some(at) if now >= *at => {
                *at = now + POLL_INTERVAL;
                Check::Poll(self.cancel.clone())
            }
            _ => Check::Continue,
        }
    }
}
