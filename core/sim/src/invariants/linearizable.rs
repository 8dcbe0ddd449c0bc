//! Writes, and reads at `linearizable`, each take effect at one moment between their call and their
//! answer (Herlihy and Wing, "Linearizability", 1990). Stateright's tester searches all orders, so
//! histories must be short.

use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

use crate::trace::require;

/// The maximum number of calls per register.
pub const CALLS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    Read,
    Write(i64),
    /// Compare-and-swap: the expected and the new value.
    Swap(i64, i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response {
    Value(Option<i64>),
    Changed(bool),
}

#[derive(Debug, Clone, Default)]
struct Register(Option<i64>);

impl SequentialSpec for Register {
    type Op = Call;
    type Ret = Response;

    fn invoke(&mut self, call: &Call) -> Response {
        match *call {
            Call::Read => Response::Value(self.0),
            Call::Swap(from, _) if self.0 != Some(from) => Response::Changed(false),
            Call::Write(to) | Call::Swap(_, to) => {
                self.0 = Some(to);
                Response::Changed(true)
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Called(Call),
    Answered(Response),
}

/// One register's invocations and responses in real-time order, each with its call number.
#[derive(Debug, Default)]
pub struct History {
    events: Vec<(usize, Event)>,
    calls: usize,
}

impl History {
    pub fn is_full(&self) -> bool {
        self.calls >= CALLS
    }

    /// The number of a new call. Without an answer it may take effect at any later time, or never.
    pub fn call(&mut self, call: Call) -> usize {
        self.calls += 1;
        self.events.push((self.calls, Event::Called(call)));
        self.calls
    }

    pub fn answer(&mut self, call: usize, answer: Response) {
        self.events.push((call, Event::Answered(answer)));
    }

    /// Removes a call that certainly had no effect.
    pub fn withdraw(&mut self, call: usize) {
        self.events.retain(|(number, _)| *number != call);
    }

    pub fn check(&self, register: usize) {
        require!(self.is_linearizable(), "register {register} has the history {:?}", self.events);
    }

    fn is_linearizable(&self) -> bool {
        let mut tester = LinearizabilityTester::new(Register::default());
        for (call, event) in &self.events {
            match *event {
                Event::Called(what) => tester.on_invoke(*call, what),
                Event::Answered(what) => tester.on_return(*call, what),
            }
            .expect("each call has one answer at most");
        }
        tester.is_consistent()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Write 1, which is answered before the reads or never; then reads, one after the other.
    fn history(is_answered: bool, reads: &[Option<i64>]) -> History {
        let mut history = History::default();
        let write = history.call(Call::Write(1));
        if is_answered {
            history.answer(write, Response::Changed(true));
        }
        for value in reads {
            let read = history.call(Call::Read);
            history.answer(read, Response::Value(*value));
        }
        history
    }

    #[test]
    fn stale_reads_are_not_linearizable() {
        assert!(history(true, &[Some(1)]).is_linearizable());
        assert!(!history(true, &[None]).is_linearizable());
        assert!(history(false, &[None, Some(1)]).is_linearizable());
        assert!(!history(false, &[Some(1), None]).is_linearizable());
    }

    #[test]
    fn a_write_that_failed_is_not_seen() {
        let mut history = history(false, &[Some(1)]);
        history.withdraw(1);
        assert!(!history.is_linearizable());
    }
}
