//! [`Schema`]: the rows of `sqlite_schema` (<https://www.sqlite.org/schematab.html>).
//!
//! Definitions are parsed when they are first needed, so following only the written tables runs
//! no SQL.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;

use crate::btree::{Cursor, File, damaged};
use crate::graph;
use crate::keys::Key;
use crate::layout::{ForeignKey, Layout};
use crate::row::fields;
use crate::sql::{after, has, is, name, tokens};

/// The suffixes of the shadow tables of modules, without the number that some have.
const SHADOWS: [(&str, &str); 5] = [
    ("fts3 fts4", "content docsize segdir segments stat"),
    ("fts5", "config content data docsize idx"),
    ("rtree rtree_i32 geopoly", "node parent rowid"),
    ("vec0", "auxiliary chunks info rowids metadatachunks metadatatext vector_chunks"),
    ("csv dbstat fts3tokenize fts4aux fts5vocab zipfile", ""),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Table,
    Index,
    View,
    Trigger,
}

pub(crate) struct Object {
    pub kind: Kind,
    pub name: Arc<str>,
    /// The name in lower case.
    pub key: String,
    pub sql: String,
    /// 0 unless it is a table that stores rows.
    pub root: u32,
    /// The table or view of an index or trigger, the virtual table of a shadow table, or itself.
    pub owner: usize,
    /// Its indexes and triggers.
    pub dependents: Vec<usize>,
    /// False for SQLite's tables, our own and shadow tables, and for their dependents.
    pub is_public: bool,
    layout: Arc<OnceLock<Option<Layout>>>,
    unique: OnceLock<Vec<Key>>,
}

impl Object {
    /// `None` unless it is a table that stores rows, with a definition that can be understood.
    pub(crate) fn layout(&self) -> Option<&Layout> {
        let parse = || Layout::parse(&self.name, &self.sql);
        (self.root != 0).then(|| self.layout.get_or_init(parse).as_ref()).flatten()
    }
}

/// The foreign keys from and to one table.
#[derive(Default)]
pub(crate) struct Relations {
    pub to_parents: Vec<Key>,
    pub from_children: Vec<Key>,
    pub parents: Vec<usize>,
    /// Greater than that of its parents, unless they form a cycle.
    pub rank: usize,
}

/// Objects are identified by their place in `objects`.
#[derive(Default)]
pub(crate) struct Schema {
    /// In the order of their creation, without the indexes of constraints.
    pub objects: Vec<Object>,
    pub by_root: BTreeMap<u32, usize>,
    /// Triggers have names of their own, in the second map.
    by_name: [BTreeMap<String, usize>; 2],
    relations: OnceLock<Vec<Relations>>,
}

impl Schema {
    /// Shares the layouts of the tables that `previous` defines in the same way.
    pub(crate) fn read(file: File<'_>, previous: &Schema) -> Result<Schema> {
        let mut schema = Schema::default();
        let mut tables = Vec::new();
        let mut cursor = Cursor::new(file, 1, &|_| false, false)?;
        while cursor.cell.is_some() {
            let row = fields(&mut cursor, 5)?;
            tables.extend(schema.add(&row, previous).ok_or_else(|| damaged(cursor.page()))?);
            cursor.advance()?;
        }
        for index in 0..schema.objects.len() {
            if let Some(owner) = schema.virtual_table_of(&schema.objects[index]) {
                schema.objects[index].owner = owner;
                schema.objects[index].is_public = false;
            }
        }
        for (index, table) in tables.iter().enumerate() {
            if matches!(schema.objects[index].kind, Kind::Index | Kind::Trigger) {
                let owner = schema.find(Kind::Table, table).or(schema.find(Kind::View, table));
                schema.objects[index].is_public =
                    owner.is_some_and(|o| schema.objects[o].is_public);
                if let Some(owner) = owner {
                    schema.objects[index].owner = owner;
                    schema.objects[owner].dependents.push(index);
                }
            }
        }
        Ok(schema)
    }

    /// Returns the name of the object's table if it was added, and `None` if `row` is malformed.
    fn add(&mut self, row: &[Value], previous: &Schema) -> Option<Option<String>> {
        let text = |field: usize| match row.get(field)? {
            Value::Blob(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
            value => value.as_str().map(str::to_owned),
        };
        let (kind, root) = match text(0)?.to_ascii_lowercase().as_str() {
            "table" => (Kind::Table, row.get(3)?.as_i64().unwrap_or(0).try_into().ok()?),
            "index" if text(4).is_none() => return Some(None),
            "index" => (Kind::Index, 0),
            "view" => (Kind::View, 0),
            "trigger" => (Kind::Trigger, 0),
            _ => return None,
        };
        let name = text(1)?;
        let sql = text(4)?;
        let index = self.objects.len();
        let key = name.to_ascii_lowercase();
        if root != 0 && self.by_root.insert(root, index).is_some() {
            return None;
        }
        // Names that are not valid text can be equal here although SQLite tells them apart.
        let names = &mut self.by_name[usize::from(kind == Kind::Trigger)];
        let is_first = *names.entry(key.clone()).or_insert(index) == index;
        let same = previous.find(kind, &key).map(|old| &previous.objects[old]);
        self.objects.push(Object {
            is_public: is_first && !key.starts_with("sqlite_") && !key.starts_with("_quorumlite_"),
            layout: same
                .filter(|old| old.sql == sql)
                .map(|old| old.layout.clone())
                .unwrap_or_default(),
            kind,
            name: name.into(),
            key,
            sql,
            root,
            owner: index,
            dependents: Vec::new(),
            unique: OnceLock::new(),
        });
        Some(Some(text(2)?.to_ascii_lowercase()))
    }

    /// For an unknown module, any suffix makes a shadow table.
    fn virtual_table_of(&self, table: &Object) -> Option<usize> {
        let cuts = table.key.rmatch_indices('_').take(2).filter(|_| table.root != 0);
        cuts.into_iter().find_map(|(at, _)| {
            let owner = self.find(Kind::Table, &table.key[..at])?;
            let sql = Some(&self.objects[owner]).filter(|owner| owner.root == 0)?.sql.as_str();
            // The module is among the first words. The limit keeps the whole search linear.
            let head = sql.get(..at * 2 + 1000).unwrap_or(sql);
            let module = name(tokens(after(head, "USING")).next()?);
            let suffix = table.key[at + 1..].trim_end_matches(|c: char| c.is_ascii_digit());
            let suffix = if module == "vec0" { suffix } else { &table.key[at + 1..] };
            let known = SHADOWS.iter().find(|(modules, _)| is(&module, modules));
            known.is_none_or(|(_, suffixes)| is(suffix, suffixes)).then_some(owner)
        })
    }

    /// `key` is a name in lower case.
    pub(crate) fn find(&self, kind: Kind, key: &str) -> Option<usize> {
        self.namesake(kind, key).filter(|index| self.objects[*index].kind == kind)
    }

    /// The object whose name keeps one of `kind` from being called `key`.
    pub(crate) fn namesake(&self, kind: Kind, key: &str) -> Option<usize> {
        self.by_name[usize::from(kind == Kind::Trigger)].get(key).copied()
    }

    /// The table in `old` with the name of `table`, or else one that may have been renamed to it.
    /// No two tables have the same predecessor.
    pub(crate) fn predecessor(&self, table: usize, old: &Schema) -> Option<usize> {
        let Object { key, root, .. } = &self.objects[table];
        let is_gone = |index: &usize| self.find(Kind::Table, &old.objects[*index].key).is_none();
        let found = old.find(Kind::Table, key).or(old.by_root.get(root).copied().filter(is_gone));
        found.filter(|_| self.find(Kind::Table, key) == Some(table))
    }

    /// The names of the public tables that `other` lacks.
    pub(crate) fn tables_missing_from(&self, other: &Schema) -> impl Iterator<Item = &str> {
        let tables = self.objects.iter().filter(|o| o.kind == Kind::Table && o.is_public);
        tables.filter(|table| other.find(Kind::Table, &table.key).is_none()).map(|t| &*t.name)
    }

    pub(crate) fn is_wanted(&self, index: usize, wanted: &dyn Fn(&str) -> bool) -> bool {
        self.objects[index].is_public && wanted(&self.objects[self.objects[index].owner].name)
    }

    /// The unique keys of `table`, beginning with its primary key unless that is the rowid.
    pub(crate) fn unique_keys(&self, table: usize, layout: &Layout) -> &[Key] {
        self.objects[table].unique.get_or_init(|| {
            let primary = layout.has_key_index().then_some(&layout.primary_key);
            let constraints = primary.into_iter().chain(&layout.unique).enumerate();
            let indexes = self.objects[table].dependents.iter().filter_map(|&index| {
                let sql = &self.objects[index].sql;
                is(tokens(sql).nth(1)?, "UNIQUE").then(|| Key::of_index(index, layout, sql))
            });
            let key = |(n, terms): (usize, &Vec<_>)| Key::of_constraint((table, n), layout, terms);
            constraints.map(key).chain(indexes).collect()
        })
    }

    pub(crate) fn relations(&self, table: usize) -> &Relations {
        &self.relations.get_or_init(|| self.relate())[table]
    }

    fn relate(&self) -> Vec<Relations> {
        let mut all: Vec<_> = self.objects.iter().map(|_| Relations::default()).collect();
        for (child, table) in self.objects.iter().enumerate() {
            let has_parents = table.is_public && has(&table.sql, "REFERENCES");
            let Some(layout) = has_parents.then(|| table.layout()).flatten() else { continue };
            for key in &layout.foreign_keys {
                let Some(parent) = self.find(Kind::Table, &key.parent) else { continue };
                all[child].parents.push(parent);
                let Some([from, to]) = self.sides(key, layout, parent) else { continue };
                all[child].to_parents.push(from);
                all[parent].from_children.push(to);
            }
        }
        let needs: Vec<_> = all.iter().map(|table| table.parents.clone()).collect();
        for (rank, table) in graph::sort(&needs, |_| {}).into_iter().enumerate() {
            all[table].rank = rank;
            all[table].from_children.sort_by_key(|key| key.id);
            all[table].from_children.dedup_by_key(|key| key.id);
        }
        all
    }

    /// The child's and the parent's side of a foreign key, if all their columns are stored.
    fn sides(&self, key: &ForeignKey, child: &Layout, table: usize) -> Option<[Key; 2]> {
        let places = |layout: &Layout, names: &[String]| -> Option<Vec<usize>> {
            names.iter().map(|name| layout.place(name)).collect()
        };
        let parent = self.objects[table].layout()?;
        let from = places(child, &key.from)?;
        let to = if key.to.is_empty() {
            parent.key_columns().collect()
        } else {
            places(parent, &key.to)?
        };
        let side = |columns| Key::of_reference(table, parent, &to, columns);
        (from.len() == to.len()).then(|| [side(&from), side(&to)])
    }
}
