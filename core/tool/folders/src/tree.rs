//! [`Tree`]: the names and the metadata of the replicated files, in memory.

use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::Arc;

/// Identifies an entry for as long as it exists, whatever its name. No ID is used twice.
pub(crate) type Id = i64;
/// The hash of a file's content. See [`crate::content`].
pub(crate) type Digest = u128;
/// A name in a folder, which need not exist.
pub(crate) type Slot = (Id, OsString);

/// The parent of the **roots**, which are the folders that the user has named. The name of a root
/// is its [key](crate::selection::Folder::key).
pub(crate) const TOP: Id = 0;
/// Each level of folders needs a descriptor and some stack.
pub(crate) const MAX_DEPTH: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Folder,
    File,
    /// A symbolic link. Its content is its target.
    Link,
}

/// A folder, a file or a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) id: Id,
    pub(crate) parent: Id,
    pub(crate) name: OsString,
    pub(crate) kind: Kind,
    pub(crate) mode: u32,
    /// As `user:group`.
    pub(crate) owner: Arc<str>,
    /// In nanoseconds since 1970.
    pub(crate) modified: i64,
    pub(crate) size: u64,
    pub(crate) digest: Digest,
    /// The content begins as that of an SQLite database does.
    pub(crate) is_sqlite: bool,
}

impl Entry {
    /// An entry without content or metadata.
    pub(crate) fn new(id: Id, parent: Id, name: &OsStr, kind: Kind) -> Entry {
        Entry {
            id,
            parent,
            name: name.to_owned(),
            kind,
            mode: 0,
            owner: "".into(),
            modified: 0,
            size: 0,
            digest: 0,
            is_sqlite: false,
        }
    }

    pub(crate) fn slot(&self) -> Slot {
        (self.parent, self.name.clone())
    }
}

/// An entry is **detached** while its parent does not list it. No path leads to it then.
#[derive(Default)]
pub(crate) struct Tree {
    entries: HashMap<Id, Entry>,
    children: HashMap<Id, BTreeMap<OsString, Id>>,
}

impl Tree {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn get(&self, id: Id) -> Option<&Entry> {
        self.entries.get(&id)
    }

    pub(crate) fn child(&self, parent: Id, name: &OsStr) -> Option<&Entry> {
        self.get(*self.children.get(&parent)?.get(name)?)
    }

    /// In the order of their names.
    pub(crate) fn children(&self, parent: Id) -> impl Iterator<Item = &Entry> {
        let ids = self.children.get(&parent).into_iter().flat_map(BTreeMap::values);
        ids.filter_map(|id| self.get(*id))
    }

    /// Adds or replaces `entry`. Another one that has its slot becomes detached.
    pub(crate) fn insert(&mut self, entry: Entry) {
        self.detach(entry.id);
        self.children.entry(entry.parent).or_default().insert(entry.name.clone(), entry.id);
        self.entries.insert(entry.id, entry);
    }

    /// Changes anything but the slot of an entry. Returns whether that has made a difference.
    pub(crate) fn edit(&mut self, id: Id, edit: impl FnOnce(&mut Entry)) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        let before = entry.clone();
        edit(entry);
        *entry != before
    }

    pub(crate) fn detach(&mut self, id: Id) {
        let Some(entry) = self.entries.get(&id) else { return };
        if let Some(siblings) = self.children.get_mut(&entry.parent)
            && siblings.get(&entry.name) == Some(&id)
        {
            siblings.remove(&entry.name);
        }
    }

    /// Removes only that entry, and not its descendants.
    pub(crate) fn remove(&mut self, id: Id) -> Option<Entry> {
        self.detach(id);
        self.children.remove(&id);
        self.entries.remove(&id)
    }

    /// The entries from a root down to `id`. `None` if one of them is missing or detached.
    pub(crate) fn lineage(&self, mut id: Id) -> Option<Vec<&Entry>> {
        let mut lineage = Vec::new();
        while id != TOP {
            let entry = self.get(id)?;
            let is_attached = self.child(entry.parent, &entry.name)?.id == id;
            if !is_attached || lineage.len() > MAX_DEPTH {
                return None;
            }
            lineage.push(entry);
            id = entry.parent;
        }
        lineage.reverse();
        Some(lineage)
    }

    /// The key of the root, and the names that lead to `id` or did so before an entry was detached.
    pub(crate) fn last_names(&self, id: Id) -> Vec<&OsStr> {
        let upwards = std::iter::successors(self.get(id), |entry| self.get(entry.parent));
        let mut names: Vec<_> = upwards.take(MAX_DEPTH + 1).map(|entry| &*entry.name).collect();
        names.reverse();
        names
    }

    /// [`Tree::last_names`] as one path.
    pub(crate) fn last_path(&self, id: Id) -> PathBuf {
        self.last_names(id).into_iter().collect()
    }

    /// `id` and its descendants, each after its parent.
    pub(crate) fn subtree(&self, id: Id) -> Vec<Id> {
        let mut all = vec![id];
        let mut next = 0;
        while let Some(&parent) = all.get(next) {
            all.extend(self.children(parent).map(|child| child.id).filter(|child| *child != id));
            next += 1;
        }
        all
    }
}

/// Whether `name` leads to an entry of a folder, and nowhere else.
pub(crate) fn is_plain_name(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..") && !name.contains(&b'/') && !name.contains(&0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(id: Id, parent: Id, name: &str) -> Entry {
        Entry::new(id, parent, name.as_ref(), Kind::Folder)
    }

    #[test]
    fn two_entries_can_swap_their_names_one_after_the_other() {
        let mut tree = Tree::default();
        for entry in [folder(1, TOP, "."), folder(2, 1, "a"), folder(3, 1, "b")] {
            tree.insert(entry);
        }
        tree.insert(folder(2, 1, "b"));
        assert!(tree.lineage(3).is_none());
        tree.insert(folder(3, 1, "a"));
        assert_eq!(tree.children(1).map(|entry| entry.id).collect::<Vec<_>>(), [3, 2]);
    }

    #[test]
    fn a_cycle_in_damaged_rows_has_no_path() {
        let mut tree = Tree::default();
        tree.insert(folder(1, 2, "a"));
        tree.insert(folder(2, 1, "b"));
        assert!(tree.lineage(1).is_none());
        assert_eq!(tree.subtree(1), [1, 2]);
    }
}
