//! [`Rowids`]: a set of rowids in one table, as ranges.

use crate::proto::{RowidRange, Rowids};

impl Rowids {
    /// `rowids` may have any order.
    pub(super) fn of(table: &str, rowids: &[i64]) -> Rowids {
        let single = |rowid: &i64| RowidRange { first: *rowid, last: *rowid };
        let mut ranges: Vec<_> = rowids.iter().map(single).collect();
        ranges.sort_by_key(|range| range.first);
        ranges.dedup_by(|later, earlier| {
            let touches = later.first <= earlier.last.saturating_add(1);
            if touches {
                earlier.last = earlier.last.max(later.last);
            }
            touches
        });
        ranges.shrink_to_fit();
        Rowids { table: table.to_owned(), ranges }
    }

    pub(super) fn contains(&self, rowid: i64) -> bool {
        let position = self.ranges.partition_point(|range| range.last < rowid);
        self.ranges.get(position).is_some_and(|range| range.first <= rowid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_rowids_share_a_range() {
        let rowids = Rowids::of("t", &[7, 3, i64::MAX, 1, 2, 5, 2, 6, i64::MAX, i64::MIN]);
        let ranges: Vec<_> = rowids.ranges.iter().map(|range| (range.first, range.last)).collect();
        assert_eq!(ranges, [(i64::MIN, i64::MIN), (1, 3), (5, 7), (i64::MAX, i64::MAX)]);
        let found: Vec<_> = (0..10).filter(|rowid| rowids.contains(*rowid)).collect();
        assert_eq!(found, [1, 2, 3, 5, 6, 7]);
    }
}
