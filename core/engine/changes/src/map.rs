//! [`TableMap`], which follows the commits of one database, and the [`Difference`] that each makes.

use std::collections::BTreeSet;

use quorumlite_base::changes::Change;
use quorumlite_base::error::Result;
use quorumlite_pages::{EmptyDatabase, Pages};

use crate::btree::{File, Format, HEADER};
use crate::diff::{Table, Versions};
use crate::forest::Forest;
use crate::migration::{Migration, event};
use crate::schema::{Kind, Schema};
use crate::{order, passes};

/// The approximate memory limit in bytes for ordering a commit's changes, plus its largest row.
pub const MEMORY: usize = 64 << 20;
/// The counter in the header that schema changes and `VACUUM` increase.
const SCHEMA_COOKIE: std::ops::Range<usize> = 40..44;
/// The fields of the header that belong to the application: `user_version` and `application_id`.
const APPLICATION_FIELDS: [std::ops::Range<usize>; 2] = [60..64, 68..72];

/// The table that each page of a database belongs to. It takes 14 bytes a page.
///
/// It must see every commit. After an error, drop it and scan again.
#[derive(Default)]
pub struct TableMap {
    forest: Forest,
    schema: Schema,
    format: Format,
    /// Most commits change only the header of this page, and not the schema that follows it.
    first_page: Vec<u8>,
}

/// What commits may have changed. It can name too much, but never too little.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Written {
    /// Names in ASCII lower case, including SQLite's own tables, and tables that were created,
    /// altered or dropped. For a shadow table, its virtual table is listed too.
    pub tables: BTreeSet<String>,
    /// Whether any table, index, view or trigger was created, altered or dropped.
    pub schema: bool,
    /// Whether `user_version` or `application_id` has changed.
    pub header: bool,
}

impl TableMap {
    /// Reads every page of every table once.
    ///
    /// # Errors
    /// `CORRUPTION_PAGES`, and those of [`Pages::read`].
    pub fn scan(pages: &mut dyn Pages) -> Result<TableMap> {
        let mut map = TableMap::default();
        map.advance(pages, &BTreeSet::new())?;
        Ok(map)
    }

    /// Whether a feed may list `name`, in any case: an ordinary or virtual table of the
    /// application.
    pub fn has_table(&self, name: &str) -> bool {
        let found = self.schema.find(Kind::Table, &name.to_ascii_lowercase());
        found.is_some_and(|table| self.schema.objects[table].is_public)
    }

    /// [`advance`](Self::advance), and then [`Difference::written`].
    pub fn update(&mut self, new: &mut dyn Pages, written: &BTreeSet<u32>) -> Result<Written> {
        Ok(self.advance(new, written)?.written())
    }

    /// [`advance`](Self::advance), and then [`Difference::changes`].
    pub fn changes(
        &mut self,
        old: &mut dyn Pages,
        new: &mut dyn Pages,
        written: &BTreeSet<u32>,
        wanted: &dyn Fn(&str) -> bool,
        emit: &mut dyn FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        self.advance(new, written)?.changes(old, new, wanted, emit)
    }

    /// Makes the map describe `new`, which may be several commits later. It runs no SQL.
    ///
    /// `written` must have every page whose bytes any of these commits changed, counting pages
    /// beyond the end as zeros, and those that one cut off and a later one added again. It may
    /// have others.
    ///
    /// # Errors
    /// `CORRUPTION_PAGES`, and those of [`Pages::read`].
    pub fn advance(
        &mut self,
        new: &mut dyn Pages,
        written: &BTreeSet<u32>,
    ) -> Result<Difference<'_>> {
        let shape = new.shape();
        let mut first_page = vec![0; shape.page_size as usize];
        new.read(1, &mut first_page)?;
        let format = Format::of(&first_page)?;
        let old_format = std::mem::replace(&mut self.format, format);
        if format != old_format {
            self.forest = Forest::default();
        }
        let has_new_cookie = self.first_page.get(SCHEMA_COOKIE) != first_page.get(SCHEMA_COOKIE);
        let has_new_header = APPLICATION_FIELDS
            .into_iter()
            .any(|field| self.first_page.get(field.clone()) != first_page.get(field));
        // Every commit writes the header, so page 1 counts as written only if the rest differs.
        let has_new_schema_root = self.first_page.get(HEADER..) != first_page.get(HEADER..);
        self.first_page = first_page;
        let written = written.range(2..).copied().chain(has_new_schema_root.then_some(1));
        let subtrees = self.forest.detach(written, shape.page_count);

        let mut tables = Vec::new();
        let mut old_schema = None;
        // Page 1 is the root of the schema. If that tree was written, any table's root may have
        // moved, so all trees are linked again. Otherwise only the written subtrees are.
        if format != old_format || subtrees.iter().any(|(root, _)| *root == 1) {
            let old = old_schema.insert(self.replace_schema(new)?);
            tables = self.link_all_tables(new, old)?;
        } else {
            let mut file = File::new(new, format);
            for (root, top) in subtrees {
                self.forest.refill(&mut file, top, top)?;
                if let Some(table) = self.schema.by_root.get(&root) {
                    tables.push((*table, top));
                }
            }
        }
        self.forest.finish();
        Ok(Difference {
            map: self,
            old_schema,
            old_format,
            tables,
            has_new_cookie,
            has_new_header,
            memory: MEMORY,
        })
    }

    /// Reads the schema of `new`, and returns the previous one, whose trees are now loose.
    fn replace_schema(&mut self, new: &mut dyn Pages) -> Result<Schema> {
        for root in self.schema.by_root.keys() {
            self.forest.loosen(*root);
        }
        self.forest.walk(&mut File::new(new, self.format), 1, 1)?;
        let schema = Schema::read(File::new(new, self.format), &self.schema)?;
        Ok(std::mem::replace(&mut self.schema, schema))
    }

    /// Links the tree of every table. Returns the tables that have moved or changed, each with its
    /// root in `old`, or 0 if it is new.
    fn link_all_tables(&mut self, new: &mut dyn Pages, old: &Schema) -> Result<Vec<(usize, u32)>> {
        let mut file = File::new(new, self.format);
        let mut tables = Vec::new();
        for &table in self.schema.by_root.values() {
            let predecessor = self.schema.predecessor(table, old);
            let old_root = predecessor.map_or(0, |predecessor| old.objects[predecessor].root);
            self.forest.walk(&mut file, self.schema.objects[table].root, old_root)?;
            tables.push((table, old_root));
        }
        tables.retain(|&(table, old_root)| {
            self.schema.objects[table].root != old_root || !self.forest.is_kept(old_root)
        });
        Ok(tables)
    }
}

/// What the last [`TableMap::advance`] has found. Each feed can ask it for its own changes.
pub struct Difference<'a> {
    map: &'a TableMap,
    /// `None` if no page of the schema changed.
    old_schema: Option<Schema>,
    old_format: Format,
    /// The tables whose pages changed, each with its old root or 0. Without an old schema, it is
    /// instead the top of the subtree that holds the changes, in both versions.
    tables: Vec<(usize, u32)>,
    has_new_cookie: bool,
    has_new_header: bool,
    memory: usize,
}

impl Difference<'_> {
    /// Replaces [`MEMORY`] with another number of bytes.
    pub fn with_memory(self, memory: usize) -> Self {
        Difference { memory, ..self }
    }

    /// The tables that were written.
    pub fn written(&self) -> Written {
        let mut written = Written { header: self.has_new_header, ..Written::default() };
        let new = &self.map.schema;
        for (table, _) in &self.tables {
            let table = &new.objects[*table];
            written.tables.extend([table.key.clone(), new.objects[table.owner].key.clone()]);
        }
        for (schema, other) in self.old_schema.iter().flat_map(|old| [(old, new), (new, old)]) {
            for object in &schema.objects {
                let same = other.find(object.kind, &object.key);
                if same.is_none_or(|same| other.objects[same].sql != object.sql) {
                    written.schema = true;
                    written.tables.extend((object.kind == Kind::Table).then(|| object.key.clone()));
                }
            }
        }
        written
    }

    /// The tables whose names have gone. A rename cannot always be told from a drop and a creation.
    pub fn removed_tables(&self) -> impl Iterator<Item = &str> {
        self.old_schema.iter().flat_map(|old| old.tables_missing_from(&self.map.schema))
    }

    /// The tables whose names are new.
    pub fn added_tables(&self) -> impl Iterator<Item = &str> {
        self.old_schema.iter().flat_map(|old| self.map.schema.tables_missing_from(old))
    }

    /// Emits the net changes from `old` to `new`, in the [order](crate#order) in which they can be
    /// replayed. `wanted` chooses tables and views by their names, spelled as in the schema.
    ///
    /// # Errors
    /// `CORRUPTION_PAGES`, and those of [`Pages::read`] and `emit`. Some changes may precede them.
    pub fn changes(
        &self,
        old: &mut dyn Pages,
        new: &mut dyn Pages,
        wanted: &dyn Fn(&str) -> bool,
        emit: &mut dyn FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let schema = &self.map.schema;
        let mut migration = Migration::default();
        for &(table, old_root) in &self.tables {
            let owner = schema.objects[table].owner;
            if !schema.is_wanted(owner, wanted) {
                continue;
            } else if owner == table {
                migration.compared.insert(table, old_root);
            } else {
                migration.resets.insert(owner);
            }
        }
        if let Some(old_schema) = &self.old_schema {
            migration.plan(old_schema, schema, wanted);
        }
        let is_kept = &|page| self.map.forest.is_kept(page);
        let mut versions =
            Versions { old: (old, self.old_format), new: (new, self.map.format), is_kept };
        let mut tables = Vec::new();
        for (index, old_root) in migration.compared {
            let object = &schema.objects[index];
            let Some(layout) = object.layout() else {
                migration.resets.insert(index);
                continue;
            };
            let unique = schema.unique_keys(index, layout);
            let relations = schema.relations(index);
            let new_root = if self.old_schema.is_some() { object.root } else { old_root };
            let table = Table { name: &object.name, layout, unique, relations, old_root, new_root };
            // After VACUUM, comparing by rowid would pair unrelated rows.
            let may_be_renumbered =
                self.has_new_cookie && layout.has_rowid && layout.alias.is_none();
            if may_be_renumbered && versions.diff(&table, false)?.is_renumbered()? {
                migration.resets.insert(index);
            } else {
                tables.push(table);
            }
        }
        tables.sort_by_key(|table| table.relations.rank);

        migration.before_rows.into_iter().try_for_each(&mut *emit)?;
        match order::in_memory(&mut versions, &tables, self.memory)? {
            Some(rows) => {
                rows.into_iter().try_for_each(|(at, row)| emit(tables[at].change(row)))?
            }
            None => passes::stream(&mut versions, &tables, self.memory, emit)?,
        }
        let resets = migration.resets.iter().map(|table| event(&schema.objects[*table].name, None));
        migration.after_rows.into_iter().chain(resets).try_for_each(emit)
    }
}

/// Emits the schema and the rows of the `wanted` tables and views, as the
/// [changes](Difference::changes) from an empty database. It scans all tables first.
pub fn snapshot(
    pages: &mut dyn Pages,
    wanted: &dyn Fn(&str) -> bool,
    emit: &mut dyn FnMut(Change) -> Result<()>,
) -> Result<()> {
    let mut empty = EmptyDatabase(pages.shape().page_size);
    TableMap::default().changes(&mut empty, pages, &BTreeSet::new(), wanted, emit)
}
