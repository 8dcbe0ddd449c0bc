//! Logs that have an entry of the same index and term are equal up to it ("Log Matching": Ongaro's
//! thesis, figure 3.2). By induction that holds where index and term decide both what an entry
//! carries and the term of the one before it.

use std::collections::BTreeMap;

use quorumlite::simulation::Entry;

use crate::trace::require;

/// Every entry that any log has held, by index and term: its checksum, and the term before it.
#[derive(Default)]
pub struct Entries(BTreeMap<(u64, u64), (u32, Option<u64>)>);

impl Entries {
    pub fn see(&mut self, entry: &Entry, previous_term: Option<u64>) {
        let Entry { index, term, checksum } = *entry;
        // Entry 0 has no leader. A bootstrapping node that loses it in a crash writes a new one.
        if index == 0 {
            return;
        }
        let first = *self.0.entry((index, term)).or_insert((checksum, previous_term));
        require!(first.0 == checksum, "there are two different entries {index} of term {term}");
        require!(
            first.1 == previous_term,
            "entry {index} of term {term} follows on term {:?} in one log, on {previous_term:?} \
             in another",
            first.1
        );
    }

    /// The term of the entry before this one.
    pub fn term_before(&self, index: u64, term: u64) -> Option<u64> {
        self.0.get(&(index, term))?.1
    }
}
