//! [`Schema`]: a copy of the user's schema, because the hook cannot run queries.

use std::collections::BTreeMap;

use quorumlite_base::error::Result;
use rusqlite::{Connection, Row};

use crate::feeds::record::{Column, Layout, header};
use crate::policy::modules::creates_virtual_table;
use crate::runtime::internal;
use crate::runtime::internal::INTERNAL_PREFIX;
use crate::sql::{mentions, module_of, quote, shadow_tables, starts_with};

/// In the order in which objects can be created.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Table,
    Index,
    View,
    Trigger,
}

/// A row of `sqlite_schema`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Object {
    pub kind: Kind,
    pub name: String,
    /// The table or view that it is or belongs to.
    pub table: String,
    pub sql: String,
}

impl Object {
    /// The statement that drops a table or view.
    pub(super) fn drop_statement(&self) -> Option<String> {
        match self.kind {
            Kind::Table => Some(format!("DROP TABLE {}", quote(&self.name))),
            Kind::View => Some(format!("DROP VIEW {}", quote(&self.name))),
            Kind::Index | Kind::Trigger => None,
        }
    }

    pub(super) fn is_virtual(&self) -> bool {
        creates_virtual_table(&self.sql)
    }
}

#[derive(Default)]
pub(super) struct Schema {
    /// Sorted. Omits SQLite's tables, our own, and shadow tables.
    pub objects: Vec<Object>,
    /// The virtual table of each shadow table.
    pub shadows: BTreeMap<String, String>,
    /// The ordinary tables whose rows are recorded.
    pub layouts: BTreeMap<String, Layout>,
}

impl Schema {
    /// Reads everything except the layouts.
    pub(super) fn load(conn: &Connection) -> Result<Schema> {
        let sql = "SELECT type, name, tbl_name, sql FROM sqlite_schema WHERE sql IS NOT NULL";
        let mut objects: Vec<Object> =
            internal::with(conn, sql, |s| s.query_map([], object)?.collect())?;
        let mut shadows = BTreeMap::new();
        for table in objects.iter().filter(|object| object.is_virtual()) {
            for shadow in shadow_tables(&table.name, &module_of(&table.sql)) {
                shadows.insert(shadow, table.name.clone());
            }
        }
        objects.retain(|Object { table, .. }| {
            !(starts_with(table, "sqlite_")
                || starts_with(table, INTERNAL_PREFIX)
                || shadows.contains_key(table))
        });
        objects.sort();
        Ok(Schema { objects, shadows, layouts: BTreeMap::new() })
    }

    /// Reads the schema again, with the layouts of the tables that `is_recorded` accepts. Returns
    /// the previous one. A layout depends only on the table's SQL, so unchanged ones are reused.
    pub(super) fn reload(
        &mut self,
        conn: &Connection,
        is_recorded: impl Fn(&str) -> bool,
    ) -> Result<Schema> {
        let mut old = std::mem::replace(self, Schema::load(conn)?);
        for table in &self.objects {
            if table.kind == Kind::Table && !table.is_virtual() && is_recorded(&table.name) {
                let layout = match old.layouts.remove(&table.name) {
                    Some(layout) if old.find(table.kind, &table.name) == Some(table) => layout,
                    _ => layout(conn, &table.name)?,
                };
                self.layouts.insert(table.name.clone(), layout);
            }
        }
        Ok(old)
    }

    pub(super) fn find(&self, kind: Kind, name: &str) -> Option<&Object> {
        let found = self.objects.binary_search_by(|o| (o.kind, o.name.as_str()).cmp(&(kind, name)));
        self.objects.get(found.ok()?)
    }

    /// The table called `name`, ignoring case.
    pub(super) fn table(&self, name: &str) -> Option<&Object> {
        self.objects.iter().find(|o| o.kind == Kind::Table && o.name.eq_ignore_ascii_case(name))
    }

    /// The first object that `other` lacks. A table precedes its indexes and triggers.
    pub(super) fn first_missing_from(&self, other: &Schema) -> Option<&Object> {
        self.objects.iter().find(|object| other.find(object.kind, &object.name).is_none())
    }
}

fn object(row: &Row<'_>) -> rusqlite::Result<Object> {
    let kind = match text(row, 0)?.as_str() {
        "table" => Kind::Table,
        "index" => Kind::Index,
        "view" => Kind::View,
        _ => Kind::Trigger,
    };
    Ok(Object { kind, name: text(row, 1)?, table: text(row, 2)?, sql: text(row, 3)? })
}

pub(super) fn layout(conn: &Connection, table: &str) -> Result<Layout> {
    let (mut columns, mut rowid_names) = (Vec::new(), vec!["rowid", "_rowid_", "oid"]);
    let sql = "SELECT cid, name, type, pk > 0, hidden = 2 FROM pragma_table_xinfo(?1)";
    internal::with(conn, sql, |select| {
        let mut rows = select.query([table])?;
        while let Some(row) = rows.next()? {
            let (number, name, is_key) = (row.get(0)?, text(row, 1)?, row.get(3)?);
            let has_real_affinity = has_real_affinity(&text(row, 2)?);
            let is_virtual: bool = row.get(4)?;
            rowid_names.retain(|rowid| !rowid.eq_ignore_ascii_case(&name));
            if !is_virtual {
                columns.push(Column { number, name, has_real_affinity, is_key });
            }
        }
        Ok(())
    })?;
    // Only a WITHOUT ROWID table is also an index.
    let is_index = "SELECT 1 FROM pragma_index_info(?1)";
    let has_rowid = !internal::with(conn, is_index, |s| s.exists([table]))?;
    let rowid_name = rowid_names.first().copied();
    Ok(Layout { header: header(table, &columns), columns, has_rowid, rowid_name })
}

/// See <https://www.sqlite.org/datatype3.html#determination_of_column_affinity>.
fn has_real_affinity(declared_type: &str) -> bool {
    let has = |words: &[&str]| words.iter().any(|word| mentions(declared_type, word));
    has(&["real", "floa", "doub"]) && !has(&["int", "char", "clob", "text", "blob"])
}

fn text(row: &Row<'_>, column: usize) -> rusqlite::Result<String> {
    Ok(String::from_utf8_lossy(row.get_ref(column)?.as_bytes().unwrap_or_default()).into_owned())
}
