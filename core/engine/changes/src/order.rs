//! Orders the rows of a commit in memory, so that each can be applied without violating a key.
//!
//! Each change leaves marks on the key values that it touches. The changes that wait on a value
//! follow all that do not. They are linked through one node for the value, which keeps the graph
//! linear in size. Cycles are broken, and the graph is built again until it has none.

use std::collections::{BTreeSet, HashMap};

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;

use crate::diff::{Table, Versions};
use crate::graph;
use crate::row::{Pair, Row};

/// How often to break cycles before giving up.
const ROUNDS: usize = 16;
/// The estimated bytes for a change, and for each key of its table, apart from its values.
const OVERHEAD: usize = 160;

/// A change, with the place of its table.
type Item = (usize, Pair);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rule {
    /// A unique value is taken after it was given up.
    Unique,
    /// A child refers to a key after its parent has it.
    ParentFirst,
    /// A parent gives up a key after its children have.
    ChildFirst,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Mark {
    rule: Rule,
    hash: u64,
    waits: bool,
    item: usize,
}

/// The ways to break a cycle at one change, from the least harmful.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Remedy {
    /// Nothing refers to the row, so it can be deleted and inserted again.
    Split,
    /// Right for `ON UPDATE CASCADE`.
    UpdateBeforeChildren,
    /// Needs a deferred check, but starts no action.
    ReferBeforeParent,
    /// May start the action of `ON DELETE`, as may the next.
    SplitParent,
    DeleteBeforeChildren,
}

/// The changes of `tables` in order. `None` if they need over `memory` bytes, or too much time.
pub(crate) fn in_memory(
    versions: &mut Versions<'_>,
    tables: &[Table<'_>],
    mut memory: usize,
) -> Result<Option<Vec<Item>>> {
    let size = |row: &Row| row.values.iter().map(|v| size_of::<Value>() + v.size()).sum::<usize>();
    let mut items = Vec::new();
    for (place, table) in tables.iter().enumerate() {
        let references = table.relations.to_parents.len() + table.relations.from_children.len();
        let overhead = OVERHEAD * (2 + table.unique.len() + references);
        let mut diff = versions.diff(table, false)?;
        while let Some(pair) = diff.next()? {
            let bytes = overhead + pair.old.iter().chain(&pair.new).map(size).sum::<usize>();
            let Some(left) = memory.checked_sub(bytes) else { return Ok(None) };
            memory = left;
            items.push((place, pair));
        }
    }
    if items.len() < 2 {
        return Ok(Some(items));
    }
    join(tables, &mut items);
    Ok(sort(tables, items))
}

/// Makes one update of a delete and an insert with the same primary key or parent key. Children
/// that the commit left alone may refer to that key, so it must exist throughout.
fn join(tables: &[Table<'_>], items: &mut Vec<Item>) {
    let identities = |place: usize, row: &Row| -> Vec<u64> {
        let table = &tables[place];
        let primary = table.unique.first().filter(|_| table.layout.has_key_index());
        let keys = primary.into_iter().chain(&table.relations.from_children);
        keys.filter_map(|key| key.hash(row, false)).collect()
    };
    let mut deleted = HashMap::new();
    for (item, (place, pair)) in items.iter().enumerate() {
        if let (Some(old), None) = (&pair.old, &pair.new) {
            deleted.extend(identities(*place, old).into_iter().map(|hash| ((*place, hash), item)));
        }
    }
    if deleted.is_empty() {
        return;
    }
    for item in 0..items.len() {
        let (place, Pair { old: None, new: Some(new) }) = &items[item] else { continue };
        let hashes = identities(*place, new);
        let mut found = hashes.iter().filter_map(|hash| deleted.get(&(*place, *hash)));
        if let Some(&delete) = found.find(|delete| items[**delete].1.new.is_none()) {
            items[delete].1.new = items[item].1.new.take();
        }
    }
    items.retain(|(_, pair)| (pair.old.is_some() || pair.new.is_some()) && !pair.is_unchanged());
}

fn sort(tables: &[Table<'_>], mut items: Vec<Item>) -> Option<Vec<Item>> {
    // The marks that keep the halves of a split update in order, and those that are given up.
    let mut halves = Vec::new();
    let mut ignored = BTreeSet::new();
    for _ in 0..ROUNDS {
        let mut marks = marks(tables, &items);
        marks.retain(|mark| !ignored.contains(mark));
        marks.extend(&halves);
        marks.sort_unstable();
        let (needs, values) = link(items.len(), &marks);
        let mut remedies = Vec::new();
        let mut steps_left = Some(64 * marks.len());
        let sorted = graph::sort(&needs, |cycle| {
            steps_left = steps_left.and_then(|steps| steps.checked_sub(cycle.len()));
            if steps_left.is_some() {
                remedies.extend(remedy(tables, &items, &values, cycle));
            }
        });
        steps_left?;
        if remedies.is_empty() {
            let mut items: Vec<_> = items.into_iter().map(Some).collect();
            return Some(sorted.iter().filter_map(|node| items.get_mut(*node)?.take()).collect());
        }
        for (remedy, mark) in remedies {
            let (place, pair) = &mut items[mark.item];
            if !matches!(remedy, Remedy::Split | Remedy::SplitParent) {
                ignored.insert(mark);
            } else if pair.both().is_some() {
                let insert = (*place, Pair { old: None, new: pair.new.take() });
                let first =
                    Mark { rule: Rule::Unique, hash: mark.item as u64, waits: false, ..mark };
                halves.extend([first, Mark { waits: true, item: items.len(), ..first }]);
                items.push(insert);
            }
        }
    }
    None
}

fn marks(tables: &[Table<'_>], items: &[Item]) -> Vec<Mark> {
    use Rule::{ChildFirst, ParentFirst, Unique};
    let mut marks = Vec::new();
    for (item, (place, pair)) in items.iter().enumerate() {
        let Table { unique, relations, .. } = tables[*place];
        // The marks for the old and the new value of each kind of key.
        for (keys, roles) in [
            (unique, [(Unique, false), (Unique, true)]),
            (&relations.to_parents, [(ChildFirst, false), (ParentFirst, true)]),
            (&relations.from_children, [(ChildFirst, true), (ParentFirst, false)]),
        ] {
            for key in keys {
                for (hash, (rule, waits)) in
                    key.change(pair, roles[0].0 == Unique).iter().zip(roles)
                {
                    marks.extend(hash.map(|hash| Mark { rule, hash, waits, item }));
                }
            }
        }
    }
    marks
}

/// Returns what each node needs. The first `count` nodes are changes and the others are values, of
/// which a waiting mark each is returned too. Edges alternate between the two kinds.
fn link(count: usize, sorted: &[Mark]) -> (Vec<Vec<usize>>, Vec<Mark>) {
    let mut needs = vec![Vec::new(); count];
    let mut values = Vec::new();
    for group in sorted.chunk_by(|a, b| (a.rule, a.hash) == (b.rule, b.hash)) {
        let (first, waiting) = group.split_at(group.partition_point(|mark| !mark.waits));
        if first.is_empty() || waiting.is_empty() {
            continue;
        }
        // A change on both sides, like a row that refers to itself, goes between the others.
        let is_first = |item: &usize| first.binary_search_by_key(item, |mark| mark.item).is_ok();
        let middle = waiting.iter().map(|mark| mark.item).find(is_first);
        for mark in waiting {
            needs[mark.item].push(count + values.len());
            if middle.is_some_and(|middle| middle != mark.item) {
                needs[mark.item].push(count + values.len() + 1);
            }
        }
        needs.push(
            first.iter().map(|mark| mark.item).filter(|item| Some(*item) != middle).collect(),
        );
        needs.extend(middle.map(|middle| vec![middle]));
        values.resize(needs.len() - count, waiting[0]);
    }
    (needs, values)
}

/// The best way to break `cycle`, and the mark by which that change waits.
fn remedy(
    tables: &[Table<'_>],
    items: &[Item],
    values: &[Mark],
    cycle: &[usize],
) -> Option<(Remedy, Mark)> {
    let value = |at: usize| values[cycle[at % cycle.len()] - items.len()];
    let changes = cycle.iter().enumerate().filter(|(_, node)| **node < items.len());
    let remedies = changes.filter_map(|(at, &item)| {
        let needed_for = value(at + cycle.len() - 1).rule;
        let waits_for = value(at + 1);
        let (place, pair) = &items[item];
        let is_update = pair.both().is_some();
        // Splitting helps if others need only the old row gone, and only the new row waits.
        let can_split = is_update && needed_for != Rule::ParentFirst;
        let remedy = match waits_for.rule {
            Rule::ChildFirst if is_update => Remedy::UpdateBeforeChildren,
            Rule::ChildFirst => Remedy::DeleteBeforeChildren,
            _ if can_split && tables[*place].relations.from_children.is_empty() => Remedy::Split,
            Rule::ParentFirst => Remedy::ReferBeforeParent,
            Rule::Unique => can_split.then_some(Remedy::SplitParent)?,
        };
        Some((remedy, Mark { item, ..waits_for }))
    });
    remedies.min()
}
