//! Nothing is applied before a leader has committed it, and an open node applies each entry once,
//! in the order of the log (Ongaro's thesis, section 3.5).

use quorumlite::simulation::Entry;

use super::committed::Committed;
use crate::identity::current_node;
use crate::kernel::{self, Process};
use crate::trace::require;

#[derive(Default)]
pub struct Applied {
    /// The highest log index that a leader has committed.
    allowed: u64,
    /// The last index that each process has applied.
    last: Vec<(Process, u64)>,
}

impl Applied {
    pub fn see_committed(&mut self, index: u64) {
        self.allowed = self.allowed.max(index);
    }

    /// A node that closes while applying is paused gets the deferred entries again when it reopens.
    pub fn see_opening(&mut self) {
        self.last.retain(|(process, _)| *process != kernel::this_process());
    }

    pub fn see(&mut self, entry: &Entry, committed: &Committed) {
        let Entry { index, term, .. } = *entry;
        require!(
            index <= self.allowed && committed.has(entry),
            "{} applies entry {index} of term {term}, which no leader has committed",
            current_node()
        );
        match self.last.iter_mut().find(|(process, _)| *process == kernel::this_process()) {
            Some((_, last)) => {
                require!(*last < index, "{} applies entry {index} after {last}", current_node());
                *last = index;
            }
            None => self.last.push((kernel::this_process(), index)),
        }
    }
}
