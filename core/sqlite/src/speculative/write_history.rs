//! [`WriteHistory`]: recently applied SQL texts. [`super::read_set`] and [`super::dependency`]
//! derive their tables on demand, which keeps that work off the apply thread.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::FixedState;
use quorumlite_base::statement::Statement;

use crate::exec::directives::directive;
use crate::exec::leases::is_claim;
use crate::runtime::limits::CACHED_SQL;

/// The history is cleared when its texts exceed this many bytes.
const MAX_BYTES: usize = 128 << 10;

/// The history is local to the node and kept only in memory.
#[derive(Debug, Default)]
pub(crate) struct WriteHistory {
    /// Each text, with the last log index at which it was applied or attempted.
    texts: HashMap<Arc<str>, u64, FixedState>,
    bytes: usize,
    /// Up to this log index anything may have been written.
    unknown: u64,
}

impl WriteHistory {
    /// An empty history that starts after `index`.
    pub(crate) fn after(index: u64) -> WriteHistory {
        WriteHistory { unknown: index, ..WriteHistory::default() }
    }

    /// Call this before the entry at `index` is published as applied.
    pub(crate) fn note<'a>(&mut self, index: u64, statements: impl Iterator<Item = &'a Statement>) {
        let mut before = "";
        for statement in statements {
            let sql = &*statement.sql;
            if std::mem::replace(&mut before, sql) == sql
                || sql.is_empty()
                || is_claim(std::slice::from_ref(statement))
            {
                continue;
            }
            if let Some(last) = self.texts.get_mut(sql) {
                *last = index.max(*last);
            } else if directive(statement).is_none() {
                self.bytes += sql.len();
                if sql.len() > CACHED_SQL || self.bytes > MAX_BYTES {
                    *self = WriteHistory::after(index.max(self.unknown));
                    return;
                }
                self.texts.insert(sql.into(), index);
            }
        }
    }

    /// The texts applied after `index`, or `None` if the history does not reach that far.
    pub(crate) fn since(&self, index: u64) -> Option<Vec<Arc<str>>> {
        let later = self.texts.iter().filter(|(_, last)| **last > index);
        (self.unknown <= index).then(|| later.map(|(sql, _)| sql.clone()).collect())
    }
}
