//! A write with a lock's guard or fence commits only while that holder has the lock
//! (`docs/guides/changes.md`; Kleppmann, "How to do distributed locking", 2016). A token is the log
//! index of its acquisition.

use std::collections::BTreeMap;

use crate::trace::require;

/// The holders of one lock, by token.
#[derive(Default)]
pub struct Tenures(BTreeMap<u64, Tenure>);

/// Log indexes.
#[derive(Default)]
struct Tenure {
    last_write: u64,
    /// It had lost the lock by then.
    end: Option<u64>,
}

impl Tenures {
    pub fn begin(&mut self, token: u64) {
        require!(
            self.0.insert(token, Tenure::default()).is_none(),
            "two holders have token {token}"
        );
    }

    pub fn see_write(&mut self, token: u64, index: u64) {
        self.0.entry(token).or_default().last_write = index;
    }

    pub fn see_end(&mut self, token: u64, index: u64) {
        self.0.entry(token).or_default().end = Some(index);
    }

    /// `written` has the token of each applied write, in the order of the log.
    pub fn check(&self, written: &[i64]) {
        require!(written.is_sorted(), "the writes have the tokens {written:?}");
        for (token, Tenure { last_write, end }) in &self.0 {
            let next = self.0.range(token + 1..).next().map(|(next, _)| *next);
            for end in end.iter().chain(&next) {
                require!(
                    last_write < end,
                    "token {token} was lost by {end}, and wrote at {last_write}"
                );
            }
        }
    }
}
