//! [`Client`]: one client's entry in the deduplication table.

use std::collections::VecDeque;

use crate::state::record::CommandPosition;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Client {
    /// The position of its first command, which identifies the incarnation.
    pub since: CommandPosition,
    /// The position of its last command.
    pub last: CommandPosition,
    /// Its key in the eviction queue: a lazily updated copy of `last`.
    pub queued: CommandPosition,
    /// The highest `acked_below` seen.
    pub floor: u64,
    pub results: Results,
}

impl Client {
    /// Whether to drop the lowest result, because it is acknowledged or there are over `limit`.
    pub(crate) fn has_too_many(&self, limit: usize) -> bool {
        self.results.first().is_some_and(|(lowest, _)| lowest < self.floor)
            || self.results.len() > limit
    }
}

/// The positions of a client's stored results, by sequence number. Most are appended at the back
/// and removed from the front.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Results(VecDeque<(u64, CommandPosition)>);

impl Results {
    fn find(&self, sequence: u64) -> Result<usize, usize> {
        match self.0.back() {
            Some((highest, _)) if sequence <= *highest => {
                self.0.binary_search_by_key(&sequence, |(sequence, _)| *sequence)
            }
            _ => Err(self.0.len()),
        }
    }

    pub(crate) fn get(&self, sequence: u64) -> Option<CommandPosition> {
        let at = self.find(sequence).ok()?;
        self.0.get(at).map(|(_, position)| *position)
    }

    pub(crate) fn insert(&mut self, sequence: u64, position: CommandPosition) {
        match self.find(sequence) {
            Ok(at) => self.0[at].1 = position,
            Err(at) => self.0.insert(at, (sequence, position)),
        }
    }

    pub(crate) fn remove(&mut self, sequence: u64) {
        if let Ok(at) = self.find(sequence) {
            self.0.remove(at);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The lowest sequence number and its position.
    pub(crate) fn first(&self) -> Option<(u64, CommandPosition)> {
        self.0.front().copied()
    }

    pub(crate) fn pop_first(&mut self) -> Option<(u64, CommandPosition)> {
        self.0.pop_front()
    }

    /// Iterates in ascending sequence order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, CommandPosition)> + '_ {
        self.0.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::{CommandPosition, Results};

    proptest! {
        #[test]
        fn results_are_an_ordered_map(steps in vec((0u8..3, 0u64..12), 0..60)) {
            let (mut results, mut expected) = (Results::default(), BTreeMap::new());
            for (slot, (what, sequence)) in (0..).zip(steps) {
                let position = CommandPosition { index: 1, slot };
                match what {
                    0 => {
                        results.insert(sequence, position);
                        expected.insert(sequence, position);
                    }
                    1 => {
                        results.remove(sequence);
                        expected.remove(&sequence);
                    }
                    _ => prop_assert_eq!(results.pop_first(), expected.pop_first()),
                }
                prop_assert_eq!(results.get(sequence), expected.get(&sequence).copied());
                prop_assert!(results.iter().eq(expected.iter().map(|(s, p)| (*s, *p))));
            }
        }
    }
}
