//! [`WriteHistory`]: recently applied SQL texts. [`super::read_set`] derives their tables on
//! demand, which keeps that work off the apply thread.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::FixedState;
use quorumlite_base::statement::Statement;

use crate::exec::directives::{Directive, directive};
use crate::runtime::limits::CACHED_SQL;

/// When the texts have so many bytes, all are forgotten.
const MAX_BYTES: usize = 128 << 10;

/// It is this node's own, and in memory only.
#[derive(Debug, Default)]
pub(crate) struct WriteHistory {
    /// With the last log index at which each was applied, or tried.
    texts: HashMap<Arc<str>, u64, FixedState>,
    bytes: usize,
    /// Up to this log index anything may have been written.
    unknown: u64,
}

impl WriteHistory {
    /// Knows nothing of the log up to `index`.
    pub(crate) fn after(index: u64) -> WriteHistory {
        WriteHistory { unknown: index, ..WriteHistory::default() }
    }

    /// Call this before the entry at `index` is published as applied.
    pub(crate) fn note<'a>(&mut self, index: u64, statements: impl Iterator<Item = &'a Statement>) {
        let mut before = "";
        for statement in statements {
            let sql = &*statement.sql;
            if std::mem::replace(&mut before, sql) == sql || sql.is_empty() {
                continue;
            }
            if let Some(last) = self.texts.get_mut(sql) {
                *last = index.max(*last);
            } else if directive(statement).is_none_or(Directive::reaches_more_tables) {
                self.bytes += sql.len();
                if sql.len() > CACHED_SQL || self.bytes > MAX_BYTES {
                    *self = WriteHistory::after(index.max(self.unknown));
                    return;
                }
                self.texts.insert(sql.into(), index);
            }
        }
    }

    /// Those that were applied after `index`; `None` if that is not known.
    pub(crate) fn since(&self, index: u64) -> Option<Vec<Arc<str>>> {
        let later = self.texts.iter().filter(|(_, last)| **last > index);
        (self.unknown <= index).then(|| later.map(|(sql, _)| sql.clone()).collect())
    }
}
