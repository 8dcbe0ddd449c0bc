//! [`Migration`]: statements that take a copy from one schema to another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorumlite_base::changes::{Change, ChangeOp};

use crate::schema::{Kind, Object, Schema};
use crate::sql::{after, end_of, has, is, name, quote, split, tokens};

/// A `Schema` event with `sql`, or a `Reset` without.
pub(crate) fn event(table: &Arc<str>, sql: Option<String>) -> Change {
    Change {
        op: if sql.is_some() { ChangeOp::Schema } else { ChangeOp::Reset },
        table: table.clone(),
        columns: Arc::default(),
        before: None,
        after: None,
        old_rowid: None,
        new_rowid: None,
        key_changed: false,
        sql,
    }
}

#[derive(Default)]
pub(crate) struct Migration {
    pub before_rows: Vec<Change>,
    pub after_rows: Vec<Change>,
    /// The old root of each table whose rows are compared, which is 0 for a new table.
    pub compared: BTreeMap<usize, u32>,
    pub resets: BTreeSet<usize>,
}

impl Migration {
    /// Adds the events for the `wanted` objects. `compared` must have the tables that were written.
    pub(crate) fn plan(&mut self, old: &Schema, new: &Schema, wanted: &dyn Fn(&str) -> bool) {
        let of = |schema: &Schema, kinds: &[Kind]| -> Vec<usize> {
            let is_of_kind = |index: &usize| kinds.contains(&schema.objects[*index].kind);
            let all = (0..schema.objects.len()).filter(is_of_kind);
            all.filter(|index| schema.is_wanted(*index, wanted)).collect()
        };
        let create = |o: &Object| event(&new.objects[o.owner].name, Some(o.sql.clone()));
        let renames = renames(old, new);
        // The new place of each old object that the copy keeps.
        let mut kept = BTreeMap::new();
        let mut creates = Vec::new();
        let mut alters = Vec::new();
        for index in of(new, &[Kind::Table]) {
            let table = &new.objects[index];
            let source = new.predecessor(index, old).filter(|from| old.is_wanted(*from, wanted));
            let statements = source.and_then(|from| alter(&old.objects[from], table, &renames));
            if let Some((from, statements)) = source.zip(statements) {
                kept.insert(from, index);
                let from = &old.objects[from];
                alters.extend(statements.into_iter().map(|sql| event(&from.name, Some(sql))));
                // A consumer that runs no SQL knows nothing under the new name.
                self.resets.extend((from.key != table.key).then_some(index));
                continue;
            }
            creates.push(create(table));
            if table.root == 0 || source.is_some_and(|from| old.objects[from].key == table.key) {
                self.compared.remove(&index);
                self.resets.insert(index);
            } else {
                self.compared.insert(index, 0);
            }
        }
        // Views come first, because triggers can belong to them.
        for from in [of(old, &[Kind::View]), of(old, &[Kind::Index, Kind::Trigger])].concat() {
            let object = &old.objects[from];
            let same = new.find(object.kind, &object.key);
            let same = same.filter(|to| new.objects[*to].sql == object.sql);
            if object.owner == from || kept.contains_key(&object.owner) {
                match same {
                    Some(to) => drop(kept.insert(from, to)),
                    None => self.before_rows.push(remove(old, object)),
                }
            }
        }
        let late_drops = self.drop_tables(old, new, of(old, &[Kind::Table]), &kept);
        self.before_rows.extend(creates.into_iter().chain(alters));
        let kept: BTreeSet<usize> = kept.into_values().collect();
        let others = [Kind::Index, Kind::View, Kind::Trigger].map(|kind| of(new, &[kind])).concat();
        for index in others.into_iter().filter(|index| !kept.contains(index)) {
            // A foreign key may need the index, but old rows may violate it until they are changed.
            let object = &new.objects[index];
            let has_old_rows = self.compared.get(&object.owner).is_some_and(|root| *root != 0);
            let is_early = object.kind == Kind::Index && !has_old_rows;
            if is_early { &mut self.before_rows } else { &mut self.after_rows }
                .push(create(object));
        }
        self.after_rows.extend(late_drops);
    }

    /// Drops those of `tables` that are not `kept`, children first. Returns the events that must
    /// wait until the rows of remaining children have changed.
    fn drop_tables(
        &mut self,
        old: &Schema,
        new: &Schema,
        mut tables: Vec<usize>,
        kept: &BTreeMap<usize, usize>,
    ) -> Vec<Change> {
        let mut needed = BTreeSet::<usize>::new();
        let mut late = Vec::new();
        if tables.iter().all(|table| kept.contains_key(table)) {
            return late;
        }
        tables.sort_by_key(|table| old.relations(*table).rank);
        for index in tables.into_iter().rev() {
            let table = &old.objects[index];
            let mut objects = table.dependents.iter().map(|i| &old.objects[*i]).chain([table]);
            if !kept.contains_key(&index) {
                if !needed.contains(&index)
                    || objects.any(|o| new.namesake(o.kind, &o.key).is_some())
                {
                    self.before_rows.push(remove(old, table));
                    continue;
                }
                late.push(remove(old, table));
            }
            needed.extend(&old.relations(index).parents);
        }
        late
    }
}

fn remove(schema: &Schema, object: &Object) -> Change {
    let kind = match object.kind {
        Kind::Table => "TABLE",
        Kind::Index => "INDEX",
        Kind::View => "VIEW",
        Kind::Trigger => "TRIGGER",
    };
    event(&schema.objects[object.owner].name, Some(format!("DROP {kind} {}", quote(&object.name))))
}

/// The new name of each renamed table, both in lower case.
type Renames<'a> = BTreeMap<&'a str, &'a str>;

fn renames<'a>(old: &'a Schema, new: &'a Schema) -> Renames<'a> {
    let pairs = new.by_root.values().filter_map(|&index| {
        let from = &old.objects[new.predecessor(index, old)?];
        let to = &new.objects[index];
        // SQLite always quotes the new name.
        (from.key != to.key && to.sql.starts_with("CREATE TABLE \"")).then_some((from, to))
    });
    let names = |(from, to): (&'a Object, &'a Object)| (from.key.as_str(), to.key.as_str());
    let possible = pairs.clone().map(names).collect();
    pairs.filter(|(from, to)| is_same(&from.sql, &to.sql, &possible)).map(names).collect()
}

/// Whether two definitions differ at most by `renames`, which also rewrite foreign keys.
fn is_same(old: &str, new: &str, renames: &Renames<'_>) -> bool {
    let matches = |(a, b)| a == b || renames.get(&*name(a)).is_some_and(|to| *to == name(b));
    old == new
        || !renames.is_empty()
            && tokens(old).count() == tokens(new).count()
            && tokens(old).zip(tokens(new)).all(matches)
}

/// The statements that turn the table `old` into `new` and keep its rows, if there are any.
fn alter(old: &Object, new: &Object, renames: &Renames<'_>) -> Option<Vec<String>> {
    let statement = |action: String| format!("ALTER TABLE {} {action}", quote(&old.name));
    if old.key != new.key {
        let rename = vec![statement(format!("RENAME TO {}", quote(&new.name)))];
        return renames.contains_key(&*old.key).then_some(rename);
    }
    if is_same(&old.sql, &new.sql, renames) {
        return Some(Vec::new());
    }
    // SQLite inserts a comma and the new column just after the last column.
    let is_column = |item: &&str| {
        tokens(item).next().is_some_and(|word| !is(word, "CONSTRAINT PRIMARY UNIQUE CHECK FOREIGN"))
    };
    let body = Some(after(&old.sql, "(")).filter(|body| !body.is_empty())?;
    let last = split(body, ",").0.into_iter().take_while(is_column).last()?;
    let (head, tail) = old.sql.split_at(end_of(last, &old.sql));
    let added = new.sql.strip_prefix(head)?.strip_suffix(tail)?.strip_prefix(',')?;
    let (definitions, "") = split(added, ",") else { return None };
    let add = |definition: &str| {
        let statement = statement(format!("ADD COLUMN {}", definition.trim_ascii()));
        (is_column(&definition) && can_add(new, definition)?).then_some(statement)
    };
    definitions.into_iter().map(add).collect()
}

/// Whether a table that has rows accepts the column. The source may have been empty or rebuilt.
/// See <https://www.sqlite.org/lang_altertable.html#alter_table_add_column>.
fn can_add(table: &Object, definition: &str) -> Option<bool> {
    let layout = table.layout()?;
    let Some(place) = *layout.places.get(&name(tokens(definition).next()?))? else {
        return Some(!has(definition, "UNIQUE"));
    };
    let column = &layout.columns[place];
    let is_possible = if column.default.is_null() {
        // A default that is not constant also reads as NULL.
        let words = || tokens(definition).filter(|word| *word != "(");
        let mut triples = words().zip(words().skip(1)).zip(words().skip(2));
        let is_computed = |((a, b), c)| !is(a, "SET") && is(b, "DEFAULT") && !is(c, "NULL");
        !column.is_required && !triples.any(is_computed)
    } else {
        !has(definition, "REFERENCES")
    };
    Some(is_possible && !has(definition, "PRIMARY UNIQUE STORED"))
}
