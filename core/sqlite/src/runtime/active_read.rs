//! [`ActiveRead`]: the deadline and cancellation of the current thread's read.

use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;

use crate::runtime::context;
use crate::runtime::context::{CallbackScope, ReadState};

/// Steps within instructions between two checks; less than a millisecond.
const STEPS_PER_CHECK: u64 = 20_000;
/// How often the caller's cancellation callback is polled.
const ASK: Duration = Duration::from_millis(50);

/// While it exists, what SQLite does on this thread is one read.
pub struct ActiveRead {
    /// The outer read, if a callback started this one.
    before: Option<ReadState>,
    before_was_aborted: bool,
}

enum Check {
    Continue,
    End,
    Ask(Cancel),
}

impl ActiveRead {
    pub fn begin(deadline: Instant, cancel: &Cancel) -> ActiveRead {
        let ask = cancel.has_check().then(|| env::now() + ASK);
        let read = ReadState { deadline, cancel: cancel.clone(), ask };
        ActiveRead {
            before: context::with(|c| c.read.replace(Some(read))),
            before_was_aborted: context::with(|c| c.aborted.take()),
        }
    }

    /// Sets another deadline.
    pub(crate) fn until(deadline: Instant) {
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

    /// As [`ActiveRead::must_end`], without running callbacks.
    pub fn has_ended() -> bool {
        let has_ended = |read: &ReadState| env::now() >= read.deadline || read.cancel.ended();
        context::with(|c| c.read.borrow().as_ref().is_some_and(has_ended))
    }

    /// Whether the read of this thread must end.
    pub(crate) fn must_end() -> bool {
        ActiveRead::is_over() || CallbackScope::interrupts()
    }

    /// Whether the read of this thread, if there is one, goes on after `steps` more within one instruction. May run the
    /// caller's code.
    pub(crate) fn continues_after(steps: u64) -> bool {
        let steps = context::with(|c| c.steps_since_check.get()).saturating_add(steps);
        let is_due = steps >= STEPS_PER_CHECK;
        context::with(|c| c.steps_since_check.set(if is_due { 0 } else { steps }));
        if is_due && ActiveRead::is_over() {
            context::with(|c| c.aborted.set(true));
        }
        !context::with(|c| c.aborted.get())
    }

    /// Whether the read was cancelled within an instruction. SQLite ignores some failures there, so
    /// later results are invalid.
    pub(crate) fn was_aborted() -> bool {
        context::with(|c| c.aborted.get())
    }

    fn is_over() -> bool {
        match context::with(|c| {
            c.read.borrow_mut().as_mut().map_or(Check::Continue, ReadState::check)
        }) {
            Check::Continue => false,
            Check::End => true,
            Check::Ask(cancel) => {
                cancel.run_check();
                cancel.ended()
            }
        }
    }
}

impl Drop for ActiveRead {
    fn drop(&mut self) {
        context::with(|c| c.read.replace(self.before.take()));
        context::with(|c| c.aborted.set(self.before_was_aborted));
    }
}

impl ReadState {
    fn check(&mut self) -> Check {
        let now = env::now();
        if now >= self.deadline || self.cancel.ended() {
            return Check::End;
        }
        match &mut self.ask {
            Some(at) if now >= *at => {
                *at = now + ASK;
                Check::Ask(self.cancel.clone())
            }
            _ => Check::Continue,
        }
    }
}
