//! [`Recorder`]: decides which events one feed gets for schema changes, snapshots and loads.
//!
//! Running the schema events in order keeps a copy of the feed's tables in step with the source.

use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::feeds::buffer::{Buffer, ScratchVfs};
use crate::feeds::record::{RESET, header, schema_item};
use crate::feeds::schema::{Kind, Object, Schema, layout};
use crate::feeds::store::Feed;
use crate::runtime::error::is_deterministic;
use crate::runtime::internal;
use crate::sql::{after_blanks, begins_with, quote, tokens, trim, unquote};

pub(super) struct Recorder {
    pub feed: Feed,
    pub buffer: Buffer,
}

impl Recorder {
    pub(super) fn new(feed: Feed, vfs: ScratchVfs) -> Recorder {
        Recorder { feed, buffer: Buffer::new(vfs) }
    }

    pub(super) fn includes(&self, table: &str) -> bool {
        !self.feed.lost && self.feed.definition.includes(table)
    }

    /// Whether to buffer a change of `table`. Changes beyond the size limit are never needed:
    /// either a rollback undoes them too, or the feed is lost.
    pub(super) fn accepts(&self, table: &str) -> bool {
        self.includes(table) && self.buffer.len() as u64 <= self.feed.definition.max_bytes
    }

    pub(super) fn push(&mut self, table: &str, header: &[u8], item: &[u8]) -> Result<()> {
        if self.accepts(table) { self.buffer.push(header, item) } else { Ok(()) }
    }

    pub(super) fn reset(&mut self, table: &str) -> Result<()> {
        self.push(table, &header(table, &[]), &[RESET])
    }

    fn schema_event(&mut self, table: &str, sql: &str) -> Result<()> {
        self.push(table, &header(table, &[]), &schema_item(sql))
    }

    fn create(&mut self, object: &Object) -> Result<()> {
        self.schema_event(&object.table, &object.sql)
    }

    fn remove(&mut self, object: &Object) -> Result<()> {
        object.drop_statement().map_or(Ok(()), |sql| self.schema_event(&object.table, &sql))
    }

    /// Records that the statement `sql` changed the schema from `old` to `new`.
    pub(super) fn schema_change(&mut self, sql: &str, old: &Schema, new: &Schema) -> Result<()> {
        let sql = trim(after_blanks(sql));
        match (old.first_missing_from(new), new.first_missing_from(old)) {
            (Some(from), Some(to)) => self.rename(sql, from, to, new),
            (Some(dropped), None) => self.schema_event(&dropped.table, sql),
            (None, Some(created)) => {
                self.create(created)?;
                // The hook does not report the rows of CREATE TABLE AS.
                let mut head = tokens(sql).take_while(|token| *token != "(");
                if created.kind == Kind::Table && head.any(|t| t.eq_ignore_ascii_case("AS")) {
                    self.reset(&created.name)?;
                }
                Ok(())
            }
            (None, None) => match altered_table(sql).and_then(|name| new.table(&unquote(name))) {
                Some(table) => self.schema_event(&table.name, sql),
                None => Ok(()),
            },
        }
    }

    /// A feed follows names, so a table can enter or leave it by being renamed.
    fn rename(&mut self, sql: &str, from: &Object, to: &Object, new: &Schema) -> Result<()> {
        if self.includes(&from.name) && self.includes(&to.name) {
            self.schema_event(&from.name, sql)?;
            // A rebuilt table had its rows, or its reset, under a name that no longer exists.
            return self.reset(&to.name);
        }
        self.remove(from)?;
        for object in new.objects.iter().filter(|o| o.table.eq_ignore_ascii_case(&to.name)) {
            self.create(object)?;
        }
        self.reset(&to.name)
    }

    /// Records that a database with the schema `new` replaced one with `old`.
    pub(super) fn replacement(&mut self, old: &Schema, new: &Schema) -> Result<()> {
        let (old, new) = (self.objects(old), self.objects(new));
        if old != new {
            old.iter().rev().try_for_each(|object| self.remove(object))?;
            new.iter().try_for_each(|object| self.create(object))?;
        }
        new.iter().filter(|o| o.kind == Kind::Table).try_for_each(|table| self.reset(&table.name))
    }

    /// Records the existing objects and rows.
    pub(super) fn snapshot(&mut self, conn: &Connection, schema: &Schema) -> Result<()> {
        for object in self.objects(schema) {
            self.create(object)?;
            if object.kind == Kind::Table
                && (object.is_virtual() || !self.existing_rows(conn, &object.name)?)
            {
                self.reset(&object.name)?;
            }
        }
        Ok(())
    }

    /// Returns false if no query can return the rows together with their rowids.
    fn existing_rows(&mut self, conn: &Connection, table: &str) -> Result<bool> {
        let layout = layout(conn, table)?;
        let rowid = if layout.has_rowid { layout.rowid_name } else { Some("NULL") };
        let Some(rowid) = rowid else { return Ok(false) };
        let columns: Vec<_> = layout.columns.iter().map(|column| quote(&column.name)).collect();
        let sql = format!(
            "SELECT {rowid}, {} FROM main.{} NOT INDEXED",
            columns.join(", "),
            quote(table)
        );
        let read = internal::with(conn, &sql, |select| {
            let (mut rows, mut pushed) = (select.raw_query(), Ok(()));
            while pushed.is_ok()
                && self.accepts(table)
                && let Some(row) = rows.next()?
            {
                pushed = self.buffer.push(&layout.header, &layout.encode_existing(row)?);
            }
            Ok(pushed)
        });
        match read {
            // For example, the rowid exceeds the column limit.
            Err(error) if is_deterministic(&error) => Ok(false),
            read => read?.map(|()| true),
        }
    }

    fn objects<'a>(&self, schema: &'a Schema) -> Vec<&'a Object> {
        schema.objects.iter().filter(|object| self.includes(&object.table)).collect()
    }
}

/// The name token of `ALTER TABLE [schema.]name`.
fn altered_table(sql: &str) -> Option<&str> {
    let mut rest = tokens(sql).skip(2);
    let first = rest.next().filter(|_| begins_with(sql, &["ALTER"]))?;
    if rest.next() == Some(".") { rest.next() } else { Some(first) }
}
