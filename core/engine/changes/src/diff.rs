//! Compares two versions of a table by merging their rows, outside the subtrees that they share.

use std::cmp::Ordering;
use std::sync::Arc;

use quorumlite_base::changes::{Change, ChangeOp};
use quorumlite_base::error::Result;
use quorumlite_pages::Pages;

use crate::btree::{Cursor, File, Format};
use crate::keys::Key;
use crate::layout::Layout;
use crate::row::{Pair, Row};
use crate::schema::Relations;

/// A table whose rows are reported.
pub(crate) struct Table<'a> {
    pub name: &'a Arc<str>,
    /// The new one. It describes the old rows too, because at most columns were added.
    pub layout: &'a Layout,
    pub unique: &'a [Key],
    pub relations: &'a Relations,
    /// 0 if all rows are new.
    pub old_root: u32,
    pub new_root: u32,
}

impl Table<'_> {
    pub(crate) fn change(&self, pair: Pair) -> Change {
        let key_changed = pair.both().is_some_and(|(old, new)| match self.layout.primary_key[..] {
            [] => old.rowid != new.rowid,
            _ => old.differs(new, self.layout.key_columns()),
        });
        let op = match (&pair.old, &pair.new) {
            (None, _) => ChangeOp::Insert,
            (_, None) => ChangeOp::Delete,
            _ => ChangeOp::Update,
        };
        let parts =
            |row: Option<Row>| row.map_or((None, None), |row| (row.rowid, Some(row.values)));
        let (old_rowid, before) = parts(pair.old);
        let (new_rowid, after) = parts(pair.new);
        let table = self.name.clone();
        let columns = self.layout.names.clone();
        Change { op, table, columns, before, after, old_rowid, new_rowid, key_changed, sql: None }
    }
}

/// The database before and after a commit.
pub(crate) struct Versions<'a> {
    pub old: (&'a mut dyn Pages, Format),
    pub new: (&'a mut dyn Pages, Format),
    /// Accepts the tops of the subtrees that a table has in both.
    pub is_kept: &'a dyn Fn(u32) -> bool,
}

impl Versions<'_> {
    /// Only a table with rowids can be compared `backwards`.
    pub(crate) fn diff<'a>(&'a mut self, table: &Table<'a>, backwards: bool) -> Result<Diff<'a>> {
        let skip = if table.old_root == 0 { &|_| false } else { self.is_kept };
        let old = Cursor::new(File::new(self.old.0, self.old.1), table.old_root, skip, backwards)?;
        let new = Cursor::new(File::new(self.new.0, self.new.1), table.new_root, skip, backwards)?;
        let [old, new] = [old, new].map(|cursor| Side { cursor, layout: table.layout, row: None });
        Ok(Diff { old, new, backwards })
    }
}

struct Side<'a> {
    cursor: Cursor<'a>,
    layout: &'a Layout,
    /// The row at the cursor, once it has been decoded.
    row: Option<Row>,
}

impl Side<'_> {
    fn decode(&mut self) -> Result<()> {
        if self.row.is_none() {
            self.row = self.layout.row(&mut self.cursor)?;
        }
        Ok(())
    }

    fn skip(&mut self) -> Result<Option<Row>> {
        self.cursor.advance().map(|()| self.row.take())
    }

    fn take(&mut self) -> Result<Option<Row>> {
        self.decode().and_then(|()| self.skip())
    }
}

pub(crate) struct Diff<'a> {
    old: Side<'a>,
    new: Side<'a>,
    backwards: bool,
}

impl Diff<'_> {
    /// The next row that differs. If the key has an unknown collation, a row that both versions
    /// have may come as a delete and an insert, in either order.
    pub(crate) fn next(&mut self) -> Result<Option<Pair>> {
        let Diff { old, new, backwards } = self;
        loop {
            if old.cursor.is_at_same_row(&new.cursor) {
                old.skip()?;
                new.skip()?;
                continue;
            }
            let order = match (&old.cursor.cell, &new.cursor.cell) {
                (None, None) => return Ok(None),
                (_, None) => Ordering::Less,
                (None, _) => Ordering::Greater,
                (Some(a), Some(b)) if *backwards => b.rowid.cmp(&a.rowid),
                (Some(a), Some(b)) if new.layout.has_rowid => a.rowid.cmp(&b.rowid),
                _ => {
                    old.decode().and_then(|()| new.decode())?;
                    let encoding = new.cursor.file.format.encoding;
                    let compare = |(a, b)| new.layout.compare(a, b, encoding);
                    old.row.as_ref().zip(new.row.as_ref()).map_or(Ordering::Equal, compare)
                }
            };
            let pair = Pair {
                old: if order.is_le() { old.take()? } else { None },
                new: if order.is_ge() { new.take()? } else { None },
            };
            if !pair.is_unchanged() {
                return Ok(Some(pair));
            }
        }
    }

    /// Whether both versions have the same values in the same order, but not the same rowids.
    pub(crate) fn is_renumbered(&mut self) -> Result<bool> {
        let mut is_renumbered = false;
        loop {
            match (self.old.take()?, self.new.take()?) {
                (Some(old), Some(new)) if old.has_values_of(&new) => {
                    is_renumbered |= old.rowid != new.rowid;
                }
                (None, None) => return Ok(is_renumbered),
                _ => return Ok(false),
            }
        }
    }
}
