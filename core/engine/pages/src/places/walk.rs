//! Lists what is in the places, and behind their links.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;

use walkdir::{DirEntry, WalkDir};

use super::{Places, is_reserved};

impl Places {
    /// The names of all regular files in the places. Not all of them need be databases.
    pub(crate) fn list(&self) -> impl Iterator<Item = String> {
        let files = self.walk_with_links(sorted).filter(|entry| entry.file_type().is_file());
        // Places and linked folders can contain each other.
        let mut listed = BTreeSet::new();
        let names = files.filter_map(|entry| self.name_of(entry.path()));
        names.filter(move |name| listed.insert(name.clone()))
    }

    /// The names of the databases that the node has used, among the first `limit` files.
    pub fn list_in_use(&self, limit: usize) -> impl Iterator<Item = String> {
        self.list().take(limit).filter(|name| self.is_in_use(name))
    }

    /// The folders that exist and [may contain](Places::may_contain) a database, and those of
    /// linked files.
    pub fn existing_folders(&self) -> impl Iterator<Item = PathBuf> {
        self.walk_with_links(sorted).filter_map(|entry| {
            if entry.file_type().is_dir() {
                return self.may_contain(entry.path()).then(|| entry.into_path());
            }
            entry.path().parent().filter(|_| entry.depth() == 0).map(PathBuf::from)
        })
    }

    /// Each existing `FILE.quorumlite` whose `FILE` belongs to a place.
    pub fn directories_beside(&self) -> impl Iterator<Item = PathBuf> {
        let reserved = self.walk().map(DirEntry::into_path).filter(|path| is_reserved(path));
        reserved.filter(|dir| self.name_of(&dir.with_extension("")).is_some())
    }

    /// [Follows](Places::follow_link) the links in the places, but gives up after `limit` files.
    pub fn search_links(&self, limit: usize) {
        // Sorting would read a whole folder, whatever the limit.
        self.walk_with_links(|unsorted| unsorted).take(limit).for_each(drop);
    }

    /// Everything in the folders of the places. This follows no link, and writes nothing.
    pub(super) fn walk(&self) -> impl Iterator<Item = DirEntry> {
        let walk = |(folder, depth)| entries(sorted(WalkDir::new(folder).max_depth(depth)));
        self.folders().flat_map(walk)
    }

    /// As [`Places::walk`], and then what the links lead to, at its real path.
    fn walk_with_links(&self, order: fn(WalkDir) -> WalkDir) -> impl Iterator<Item = DirEntry> {
        let mut pending: VecDeque<_> = self.folders().collect();
        let mut followed = BTreeSet::new();
        let mut links = BTreeSet::new();
        let mut current = None;
        let mut max_depth = 0;
        std::iter::from_fn(move || {
            loop {
                let next: Option<DirEntry> = current.as_mut().and_then(Iterator::next);
                if let Some(entry) = next {
                    if entry.path_is_symlink() {
                        // Of two links to one file, one that the node already uses comes first.
                        let name = self.name_of(entry.path());
                        let is_new = !name.is_some_and(|name| self.is_in_use(&name));
                        let depth = Reverse(max_depth - entry.depth());
                        links.insert((is_new, entry.path().to_owned(), depth));
                    }
                    return Some(entry);
                }
                if let Some((path, depth)) = pending.pop_front() {
                    current = Some(entries(order(WalkDir::new(path).max_depth(depth))));
                    max_depth = depth;
                    continue;
                }
                let (_, link, Reverse(depth)) = links.pop_first()?;
                // Opening the database reports an error.
                if let Ok(Some(target)) = self.follow_link(&link)
                    && followed.insert(link)
                {
                    pending.push_back((target, depth));
                }
            }
        })
    }
}

fn sorted(walk: WalkDir) -> WalkDir {
    walk.sort_by_file_name()
}

/// Leaves out the content of data directories, and what cannot be read.
pub(super) fn entries(walk: WalkDir) -> impl Iterator<Item = DirEntry> {
    let is_visible =
        |entry: &DirEntry| entry.depth() == 0 || !entry.path().parent().is_some_and(is_reserved);
    walk.into_iter().filter_entry(is_visible).flatten()
}
