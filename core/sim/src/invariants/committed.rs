//! A committed entry is never lost or replaced, and is in the log of every later leader ("Leader
//! Completeness" and "State Machine Safety": Ongaro's thesis, figure 3.2).

use std::collections::BTreeMap;

use quorumlite::simulation::Entry;

use super::log_matching::Entries;
use crate::trace::require;

/// The term of each committed entry, by its index.
#[derive(Default)]
pub struct Committed(BTreeMap<u64, u64>);

impl Committed {
    /// Records that a node considers this entry and all earlier ones committed.
    pub fn see(&mut self, index: u64, term: u64, entries: &Entries) {
        let mut index = index;
        let mut term = term;
        loop {
            if let Some(known) = self.0.insert(index, term) {
                require!(
                    known == term,
                    "entry {index} was committed of term {known}, and now of {term}"
                );
                return;
            }
            let Some(before) = entries.term_before(index, term) else { return };
            index -= 1;
            term = before;
        }
    }

    pub fn see_appended(&self, entry: &Entry) {
        let Some((index, term)) = self.0.last_key_value() else { return };
        require!(
            entry.term <= *term || entry.index > *index,
            "the leader of term {} writes entry {}, though {index} of term {term} was committed",
            entry.term,
            entry.index
        );
    }

    pub fn has(&self, entry: &Entry) -> bool {
        self.0.get(&entry.index) == Some(&entry.term)
    }
}
