//! [`BatchCache`]: the batches that this leader proposed, so that applying them needs no decoding.

use std::collections::VecDeque;
use std::sync::Arc;

use quorumlite_base::sync::Mutex;

use crate::consensus::codec::Batch;
use crate::consensus::types::EntryData;

/// The cache's limits.
const ENTRIES: usize = 32;
const BYTES: usize = 8 << 20;

/// Clones share state.
#[derive(Clone, Default)]
pub(crate) struct BatchCache(Arc<Mutex<VecDeque<(EntryData, Batch)>>>);

impl BatchCache {
    /// Caches `batch`, the source of `entry`, until it is applied.
    pub(crate) fn keep(&self, entry: &EntryData, batch: Batch) {
        if entry.0.len() > BYTES {
            return;
        }
        let mut kept = self.0.lock();
        let mut bytes = entry.0.len() + kept.iter().map(|(own, _)| own.0.len()).sum::<usize>();
        while (kept.len() == ENTRIES || bytes > BYTES)
            && let Some((oldest, _)) = kept.pop_front()
        {
            bytes -= oldest.0.len();
        }
        kept.push_back((entry.clone(), batch));
    }

    /// Removes and returns the batch of `entry`. Entries are compared by address, which is unique
    /// because the cache keeps the buffer alive.
    pub(crate) fn take(&self, entry: &EntryData) -> Option<Batch> {
        let mut kept = self.0.lock();
        let found = kept.iter().position(|(own, _)| {
            own.0.as_ptr() == entry.0.as_ptr() && own.0.len() == entry.0.len()
        });
        // Entries are applied in order, so earlier ones were lost in a leader change. On a miss,
        // all were.
        let passed = found.unwrap_or(kept.len());
        kept.drain(..passed);
        kept.pop_front().map(|(_, batch)| batch)
    }
}

#[cfg(test)]
mod tests {
    use quorumlite_sqlite::Command;

    use super::*;
    use crate::consensus::codec::ProposedBatch;
    use crate::proto;

    fn batch(sequence: u64) -> ProposedBatch {
        let command = proto::Command { client: vec![1; 16], sequence, ..Default::default() };
        let batch = proto::CommandBatch { commands: vec![command], ..Default::default() };
        ProposedBatch::from_proto(batch).unwrap()
    }

    fn sequence(batch: Option<Batch>) -> Option<u64> {
        batch.and_then(|batch| batch.commands.first().map(|Command { sequence, .. }| *sequence))
    }

    #[test]
    fn an_entry_finds_its_own_batch_and_no_other() {
        let own = BatchCache::default();
        let entries: Vec<EntryData> = (0..5)
            .map(|i| {
                let entry = batch(i).to_entry();
                own.keep(&entry, batch(i).into_batch());
                entry
            })
            .collect();
        assert_eq!(sequence(own.take(&entries[0].clone())), Some(0));
        // The second was never committed.
        assert_eq!(sequence(own.take(&entries[2])), Some(2));
        // An equal entry that came from another node.
        let other = EntryData(entries[3].0.to_vec().into());
        assert_eq!(sequence(own.take(&other)), None);
        assert_eq!(sequence(own.take(&entries[4])), None);
    }

    #[test]
    fn the_cache_is_bounded() {
        let own = BatchCache::default();
        let entries: Vec<EntryData> =
            (0..ENTRIES as u64 + 1).map(|i| batch(i).to_entry()).collect();
        for (i, entry) in (0..).zip(&entries) {
            own.keep(entry, batch(i).into_batch());
        }
        assert_eq!(own.0.lock().len(), ENTRIES);
        assert_eq!(sequence(own.take(&entries[1])), Some(1));

        let large = || EntryData(vec![0; BYTES / 2 + 1].into());
        let (first, second) = (large(), large());
        own.keep(&first, batch(1).into_batch());
        own.keep(&second, batch(2).into_batch());
        assert_eq!(own.0.lock().len(), 1);
        assert_eq!(sequence(own.take(&second)), Some(2));
    }
}
