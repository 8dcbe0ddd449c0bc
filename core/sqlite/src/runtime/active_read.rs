//! [`Running`]: what may end the read that a thread carries out, asked by SQLite while it does.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;

use crate::exec::with_callbacks::Calling;

/// Virtual machine instructions between two looks: few, since one of them may take long.
pub(crate) const PROGRESS_INSTRUCTIONS: i32 = 200;
/// Steps of work within instructions between two looks: less than a millisecond.
const STEPS_PER_LOOK: u64 = 20_000;
/// How often is asked whether to go on.
const ASK: Duration = Duration::from_millis(50);

thread_local! {
    static RUNNING: RefCell<Option<Read>> = const { RefCell::new(None) };
    /// Steps since the last look.
    static STEPS: Cell<u64> = const { Cell::new(0) };
    /// See [`Running::was_cut_short`].
    static CUT_SHORT: Cell<bool> = const { Cell::new(false) };
}

struct Read {
    deadline: Instant,
    cancel: Cancel,
    /// When to ask next, where somebody wants to be asked.
    ask: Option<Instant>,
}

/// While it lives, what SQLite does on this thread is one read.
pub struct Running {
    /// The caller's code may be called while a read runs, and read as well.
    before: Option<Read>,
    before_was_cut_short: bool,
}

enum Look {
    GoOn,
    End,
    Ask(Cancel),
}

impl Running {
    pub fn begin(deadline: Instant, cancel: &Cancel) -> Running {
        let ask = cancel.asks().then(|| env::now() + ASK);
        let read = Read { deadline, cancel: cancel.clone(), ask };
        Running { before: RUNNING.replace(Some(read)), before_was_cut_short: CUT_SHORT.take() }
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

    /// As [`Running::must_end`], without asking anybody.
    pub fn has_ended() -> bool {
        let has_ended = |read: &Read| env::now() >= read.deadline || read.cancel.ended();
        RUNNING.with_borrow(|read| read.as_ref().is_some_and(has_ended))
    }

    /// Whether the read of this thread must end.
    pub(crate) fn must_end() -> bool {
        Running::is_over() || Calling::interrupts()
    }

    /// Whether the read of this thread, if there is one, goes on after `steps` more within one instruction. May run the
    /// caller's code.
    pub(crate) fn goes_on_after(steps: u64) -> bool {
        let steps = STEPS.get().saturating_add(steps);
        let is_due = steps >= STEPS_PER_LOOK;
        STEPS.set(if is_due { 0 } else { steps });
        if is_due && Running::is_over() {
            CUT_SHORT.set(true);
        }
        !CUT_SHORT.get()
    }

    /// Whether the read of this thread was told within an instruction that it does not go on. SQLite passes over some
    /// failures there, and goes on with less: whatever it answers afterwards counts for nothing.
    pub(crate) fn was_cut_short() -> bool {
        CUT_SHORT.get()
    }

    fn is_over() -> bool {
        match RUNNING.with_borrow_mut(|read| read.as_mut().map_or(Look::GoOn, Read::look)) {
            Look::GoOn => false,
            Look::End => true,
            Look::Ask(cancel) => {
                cancel.ask();
                cancel.ended()
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        RUNNING.replace(self.before.take());
        CUT_SHORT.set(self.before_was_cut_short);
    }
}

impl Read {
    fn look(&mut self) -> Look {
        let now = env::now();
        if now >= self.deadline || self.cancel.ended() {
            return Look::End;
        }
        match &mut self.ask {
            Some(at) if now >= *at => {
                *at = now + ASK;
                Look::Ask(self.cancel.clone())
            }
            _ => Look::GoOn,
        }
    }
}
