//! [`Watch`]: the SQL of the temporary triggers that report the changed rows of one table.
//!
//! Without `recursive_triggers`, REPLACE fires no delete trigger. A BEFORE trigger then looks up the
//! rows that are in the way.

use std::collections::BTreeSet;

use rusqlite::ffi;
use xxhash_rust::xxh3::xxh3_64;

use super::ChangedTable;
use crate::access::TableUse;
use crate::sql::quote;

/// The name of the function that they call, and the beginning of their own. Its arguments are the ID
/// of a watch, an event, and values.
pub(crate) const NAME: &str = "quorumlite_watch";
/// A function takes at most 1,000 arguments, so a wide row needs several calls.
const VALUES_PER_CALL: usize = 900;

// The events.
pub(crate) const INSERTED: i64 = 0;
pub(crate) const UPDATED: i64 = 1;
pub(crate) const DELETED: i64 = 2;
/// Its values are the name of a parent table, and what identifies one of its rows.
pub(crate) const REFERRED: i64 = 3;
/// A row is about to be inserted or updated. It has no values.
pub(crate) const BEGUN: i64 = 4;
/// That row has a unique key in common with this one.
pub(crate) const DISPLACED: i64 = 5;

pub(crate) struct Watch {
    pub(crate) table: ChangedTable,
    /// It also inserts the row that it would update, if that is missing.
    pub(crate) inserts: bool,
    /// The table's foreign keys, if its rows are being recorded.
    pub(crate) references: Vec<Reference>,
    /// A hash of its triggers.
    pub(crate) id: i64,
    /// Their CREATE statements.
    pub(crate) triggers: Vec<String>,
}

pub(crate) struct Reference {
    pub(crate) foreign_key: ForeignKey,
    /// The parent's primary key, or else all of its columns.
    pub(crate) identity: Vec<String>,
}

pub(crate) type UniqueKey = Vec<KeyColumn>;

pub(crate) struct KeyColumn {
    pub(crate) name: String,
    pub(crate) collation: String,
    /// The expression that REPLACE puts in the place of a NULL.
    pub(crate) default: Option<String>,
}

pub(crate) struct ForeignKey {
    pub(crate) parent: String,
    /// Each of the child's columns, with the parent's.
    pub(crate) columns: Vec<(String, String)>,
    /// Its actions, such as `CASCADE` or `NO ACTION`.
    pub(crate) on_update: String,
    pub(crate) on_delete: String,
}

/// The ways in which a statement may change one table.
#[derive(Default)]
pub(crate) struct Operations {
    pub(crate) inserts: bool,
    pub(crate) deletes: bool,
    pub(crate) replaces: bool,
    pub(crate) assigned: BTreeSet<String>,
}

impl Operations {
    pub(crate) fn removes_rows(&self) -> bool {
        self.deletes || self.replaces
    }

    pub(crate) fn add(&mut self, used: &TableUse) {
        match used.code {
            ffi::SQLITE_INSERT => self.inserts = true,
            ffi::SQLITE_DELETE => self.deletes = true,
            _ => _ = self.assigned.insert(used.column.clone()),
        }
    }

    pub(crate) fn has(&self, used: &TableUse) -> bool {
        match used.code {
            ffi::SQLITE_INSERT => self.inserts,
            ffi::SQLITE_DELETE => self.deletes,
            _ => self.assigned.contains(&used.column),
        }
    }
}

/// A statement of a trigger, which reports an event for each row of its source.
#[derive(Debug)]
struct Report {
    event: i64,
    /// As SQL.
    values: Vec<String>,
    /// Its FROM and WHERE clauses, or nothing.
    source: String,
}

impl Watch {
    /// For a virtual table, which can have no trigger. Its rows have no columns.
    pub(crate) fn counting(name: String) -> Watch {
        let table = ChangedTable { name, ..ChangedTable::default() };
        Watch { table, inserts: false, references: Vec::new(), id: 0, triggers: Vec::new() }
    }

    pub(crate) fn is_counting(&self) -> bool {
        self.triggers.is_empty()
    }

    /// `replaced_by` has the keys by which it must find the rows that REPLACE deletes.
    pub(crate) fn new(
        table: ChangedTable,
        operations: &Operations,
        references: Vec<Reference>,
        replaced_by: &[UniqueKey],
    ) -> Watch {
        let mut events = Vec::new();
        if operations.inserts {
            let mut reports = vec![Report::of(INSERTED, &table, &["new"])];
            reports.extend(references.iter().map(Report::of_parent));
            events.push(("AFTER INSERT".to_owned(), reports));
            events.push(("BEFORE INSERT".to_owned(), displaced(&table, replaced_by, false)));
        }
        if !operations.assigned.is_empty() {
            let is_assigned = |reference: &&Reference| {
                reference.foreign_key.columns.iter().any(|it| operations.assigned.contains(&it.0))
            };
            let mut reports = vec![Report::of(UPDATED, &table, &["old", "new"])];
            reports.extend(references.iter().filter(is_assigned).map(Report::of_parent));
            let columns = Vec::from_iter(operations.assigned.iter().map(|it| quote(it))).join(", ");
            events.push((format!("AFTER UPDATE OF {columns}"), reports));
            events.push((
                format!("BEFORE UPDATE OF {columns}"),
                displaced(&table, replaced_by, true),
            ));
        }
        if operations.deletes {
            events.push(("AFTER DELETE".to_owned(), vec![Report::of(DELETED, &table, &["old"])]));
        }
        events.retain(|(_, reports)| !reports.is_empty());
        let target = quote(&table.name);
        let id = (xxh3_64(format!("{target}{events:?}").as_bytes()) >> 1).cast_signed();
        let create = |(number, (event, reports)): (usize, (String, Vec<Report>))| {
            let body: String = reports.iter().map(|report| report.sql(id)).collect();
            format!(
                "CREATE TEMP TRIGGER IF NOT EXISTS {NAME}_{id}_{number} \
                 {event} ON main.{target} BEGIN {body} END"
            )
        };
        let triggers = events.into_iter().enumerate().map(create).collect();
        Watch { table, inserts: operations.inserts, references, id, triggers }
    }
}

impl Report {
    /// Reports the columns of `table` in each of `rows`, such as `new`.
    fn of(event: i64, table: &ChangedTable, rows: &[&str]) -> Report {
        let names = || table.columns.iter().map(|column| quote(&column.name));
        let values = rows.iter().flat_map(|row| names().map(move |name| format!("{row}.{name}")));
        Report { event, values: values.collect(), source: String::new() }
    }

    fn of_parent(Reference { foreign_key, identity }: &Reference) -> Report {
        let mut values = vec![format!("'{}'", foreign_key.parent.replace('\'', "''"))];
        values.extend(identity.iter().map(|name| format!("p.{}", quote(name))));
        values.truncate(VALUES_PER_CALL);
        let equal =
            |(own, its): &(String, String)| format!("p.{} = new.{}", quote(its), quote(own));
        let condition = Vec::from_iter(foreign_key.columns.iter().map(equal)).join(" AND ");
        let source = format!(" FROM main.{} p WHERE {condition}", quote(&foreign_key.parent));
        Report { event: REFERRED, values, source }
    }

    fn sql(&self, id: i64) -> String {
        let Report { event, values, source } = self;
        let call = |part: &[String]| {
            let arguments: String = part.iter().map(|value| format!(", {value}")).collect();
            format!("{NAME}({id}, {event}{arguments})")
        };
        let calls = match &values[..] {
            [] => call(&[]),
            values => Vec::from_iter(values.chunks(VALUES_PER_CALL).map(call)).join(", "),
        };
        format!("SELECT {calls}{source};")
    }
}

/// Reports the rows that have one of the `keys` in common with the new one.
fn displaced(table: &ChangedTable, keys: &[UniqueKey], is_update: bool) -> Vec<Report> {
    if keys.is_empty() {
        return Vec::new();
    }
    let equals_new = |row: &str, key: &UniqueKey| {
        let equal = |KeyColumn { name, collation, default }: &KeyColumn| {
            let name = quote(name);
            let new = match default {
                Some(default) => format!("coalesce(new.{name}, {default})"),
                None => format!("new.{name}"),
            };
            format!("{row}.{name} = {new} COLLATE {}", quote(collation))
        };
        Vec::from_iter(key.iter().map(equal)).join(" AND ")
    };
    let mut reports = vec![Report::of(BEGUN, table, &[])];
    // Each key needs its own query, because SQLite uses no index for an OR of such terms.
    let mut is_not_reported = String::new();
    for key in keys {
        let mut conflict = equals_new("p", key);
        if is_update {
            // A row that keeps its key is not in its own way.
            conflict += &format!(" AND ({}) IS NOT 1", equals_new("old", key));
        }
        let source =
            format!(" FROM main.{} p WHERE {conflict}{is_not_reported}", quote(&table.name));
        reports.push(Report { source, ..Report::of(DISPLACED, table, &["p"]) });
        is_not_reported += &format!(" AND ({conflict}) IS NOT 1");
    }
    reports
}
