//! [`ActiveRead`]: what may end the read that a thread carries out, asked by SQLite while it does.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;

use crate::exec::with_callbacks::CallbackScope;

/// Virtual machine instructions between two looks: few, since one of them may take long.
pub(crate) const PROGRESS_INSTRUCTIONS: i32 = 200;
/// Steps of work within instructions between two looks: less than a millisecond.
const STEPS_PER_CHECK: u64 = 20_000;
/// How often is asked whether to go on.
const ASK: Duration = Duration::from_millis(50);

thread_local! {
    static RUNNING: RefCell<Option<ReadState>> = const { RefCell::new(None) };
    /// Steps since the last look.
    static STEPS: Cell<u64> = const { Cell::new(0) };
    /// See [`ActiveRead::was_aborted`].
    static CUT_SHORT: Cell<bool> = const { Cell::new(false) };
}

struct ReadState {
    deadline: Instant,
    cancel: Cancel,
    /// When to ask next, where somebody wants to be asked.
    ask: Option<Instant>,
}

/// While it lives, what SQLite does on this thread is one read.
pub struct ActiveRead {
    /// The caller's code may be called while a read runs, and read as well.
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
        let ask = cancel.asks().then(|| env::now() + ASK);
        let read = ReadState { deadline, cancel: cancel.clone(), ask };
        ActiveRead { before: RUNNING.replace(Some(read)), before_was_aborted: CUT_SHORT.take() }
    }

    /// Sets another deadline.
    pub(crate) fn until(deadline: Instant) {
        RUNNING.with_borrow_mut(|read| {
            if let Some(read) = read {
                read.deadline = deadline;
            }
        });
    }

    /// Whether this thread is within a read.
    pub(crate) fn is_active() -> bool {
        RUNNING.with_borrow(Option::is_some)
    }

    /// As [`ActiveRead::must_end`], without asking anybody.
    pub fn has_ended() -> bool {
        let has_ended = |read: &ReadState| env::now() >= read.deadline || read.cancel.ended();
        RUNNING.with_borrow(|read| read.as_ref().is_some_and(has_ended))
    }

    /// Whether the read of this thread must end.
    pub(crate) fn must_end() -> bool {
        ActiveRead::is_over() || CallbackScope::interrupts()
    }

    /// Whether the read of this thread, if there is one, goes on after `steps` more within one instruction. May run the
    /// caller's code.
    pub(crate) fn goes_on_after(steps: u64) -> bool {
        let steps = STEPS.get().saturating_add(steps);
        let is_due = steps >= STEPS_PER_CHECK;
        STEPS.set(if is_due { 0 } else { steps });
        if is_due && ActiveRead::is_over() {
            CUT_SHORT.set(true);
        }
        !CUT_SHORT.get()
    }

    /// Whether the read of this thread was told within an instruction that it does not go on. SQLite passes over some
    /// failures there, and goes on with less: whatever it answers afterwards counts for nothing.
    pub(crate) fn was_aborted() -> bool {
        CUT_SHORT.get()
    }

    fn is_over() -> bool {
        match RUNNING
            .with_borrow_mut(|read| read.as_mut().map_or(Check::Continue, ReadState::check))
        {
            Check::Continue => false,
            Check::End => true,
            Check::Ask(cancel) => {
                cancel.ask();
                cancel.ended()
            }
        }
    }
}

impl Drop for ActiveRead {
    fn drop(&mut self) {
        RUNNING.replace(self.before.take());
        CUT_SHORT.set(self.before_was_aborted);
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
