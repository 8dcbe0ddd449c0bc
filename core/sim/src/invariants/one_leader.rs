//! At most one leader is elected in a term ("Election Safety": Ongaro's thesis, figure 3.2). That
//! follows from each node voting once in a term, and never going back to an earlier one, across
//! restarts too (sections 3.4 and 3.8).

use std::collections::BTreeMap;

use crate::identity::name;
use crate::trace::require;
use crate::world::world;

#[derive(Default)]
pub struct Votes {
    /// By term.
    leaders: BTreeMap<u64, String>,
    /// Each machine's latest vote.
    last: BTreeMap<usize, Vote>,
}

struct Vote {
    term: u64,
    candidate: String,
    is_elected: bool,
}

impl Votes {
    pub fn see(&mut self, machine: usize, term: u64, candidate: &str, is_elected: bool) {
        if is_elected {
            let leader = self.leaders.entry(term).or_insert_with(|| {
                world().count("elections");
                candidate.to_owned()
            });
            require!(leader == candidate, "both {leader} and {candidate} lead in term {term}");
        }
        let vote = Vote { term, candidate: candidate.to_owned(), is_elected };
        if let Some(last) = self.last.insert(machine, vote) {
            let voter = name(machine);
            require!(last.term <= term, "{voter} goes back from term {} to {term}", last.term);
            // A node that voted for the loser may follow the winner.
            require!(
                last.term < term || last.candidate == candidate || is_elected,
                "{voter} votes for {} and for {candidate} in term {term}",
                last.candidate
            );
        }
    }

    /// Whether `machine` was elected in the last term that it knows.
    pub fn leads(&self, machine: usize) -> bool {
        self.last
            .get(&machine)
            .is_some_and(|vote| vote.is_elected && vote.candidate == name(machine))
    }

    pub fn forget(&mut self, machine: usize) {
        self.last.remove(&machine);
    }
}
