//! `Session::index` is at least the log index of every write that its handle has read. Otherwise a
//! session opened after that index on another node could read older data.

use std::collections::BTreeMap;

use crate::trace::require;

/// Log indexes by counter value. A value can be read before its write is acknowledged, so either
/// may be recorded first.
#[derive(Default)]
pub struct Indexes {
    writes: BTreeMap<i64, u64>,
    /// The lowest session index reported after a read of each value.
    reads: BTreeMap<i64, u64>,
}

impl Indexes {
    pub fn see_write(&mut self, count: i64, index: u64) {
        self.writes.insert(count, index);
        self.check(count);
    }

    pub fn see_read(&mut self, count: i64, index: u64) {
        let lowest = self.reads.entry(count).or_insert(index);
        *lowest = index.min(*lowest);
        self.check(count);
    }

    fn check(&self, count: i64) {
        if let (Some(write), Some(read)) = (self.writes.get(&count), self.reads.get(&count)) {
            require!(read >= write, "a session has read entry {write}, but its index is {read}");
        }
    }
}
