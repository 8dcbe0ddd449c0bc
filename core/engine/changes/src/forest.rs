//! [`Forest`]: the links between the pages of all tables, including overflow pages.
//!
//! A commit is followed in three steps, which read only new pages. `detach` takes apart the paths
//! from the written pages to their roots, and leaves the unchanged subtrees loose. `walk` goes
//! down a new tree, and keeps the loose subtrees of the same table that it meets. `finish` forgets
//! the others, which is how pages that were freed without a write leave their table.
//!
//! A page is linked at most once, so the links have no cycles, whatever the pages contain.

use quorumlite_base::error::Result;

use crate::btree::{File, damaged};

#[derive(Clone, Copy, Default, PartialEq)]
enum State {
    /// Free, or part of an index.
    #[default]
    Unused,
    Linked,
    /// Above written pages, through a single child. This and the next exist only within `detach`.
    Above,
    /// Written, or above written overflow, or above written pages through several children.
    Dirty,
    /// The top of an unchanged subtree without a parent. Its `parent` is the top of the tree
    /// that was taken apart.
    Loose,
    /// Linked, and the top of a subtree that the same table had before the last commit.
    Kept,
}

/// Page numbers are 0 where there is no such page.
#[derive(Clone, Copy, Default)]
#[repr(Rust, packed(2))]
struct Entry {
    parent: u32,
    first_child: u32,
    next_sibling: u32,
    state: State,
    is_overflow: bool,
}

#[derive(Default)]
pub(crate) struct Forest {
    /// By page number.
    entries: Vec<Entry>,
    /// The pages that the last commit made loose.
    tops: Vec<u32>,
}

impl Forest {
    pub(crate) fn is_kept(&self, page: u32) -> bool {
        self.state(page) == State::Kept
    }

    fn state(&self, page: u32) -> State {
        self.entries.get(page as usize).map_or(State::Unused, |entry| entry.state)
    }

    fn entry(&mut self, page: u32) -> &mut Entry {
        &mut self.entries[page as usize]
    }

    /// Starts a commit that leaves `page_count` pages. Returns the roots above the `written` ones,
    /// each with the top of the subtree that holds all its changes.
    ///
    /// That top stays linked and must be passed to `refill`. If the schema was written, however,
    /// roots may have moved, and whole trees are taken apart for `walk`.
    pub(crate) fn detach(
        &mut self,
        written: impl Iterator<Item = u32>,
        page_count: u32,
    ) -> Vec<(u32, u32)> {
        while let Some(top) = self.tops.pop() {
            if self.is_kept(top) {
                self.entry(top).state = State::Linked;
            }
        }
        let length = page_count as usize + 1;
        let mut roots = Vec::new();
        for start in written.chain((length..self.entries.len()).map(|page| page as u32)) {
            let mut page = start;
            let mut state = State::Dirty;
            while self.state(page) == State::Linked {
                let entry = self.entry(page);
                entry.state = state;
                roots.extend((entry.parent == 0).then_some((page, start)));
                state = if entry.is_overflow { State::Dirty } else { State::Above };
                page = entry.parent;
            }
            if self.state(page) == State::Above {
                self.entry(page).state = State::Dirty;
            }
        }
        let has_new_schema = self.state(1) != State::Linked;
        for (root, top) in &mut roots {
            if has_new_schema {
                self.remove(*root, Some(*root));
                continue;
            }
            let parent = |page: &u32| Some(self.entries[*page as usize].parent).filter(|p| *p != 0);
            let mut path: Vec<u32> = std::iter::successors(Some(*top), parent).collect();
            while let Some(page) = path.pop_if(|page| self.state(*page) == State::Above) {
                self.entry(page).state = State::Linked;
            }
            *top = path.pop().unwrap_or(*top);
            let entry = *self.entry(*top);
            self.remove(*top, Some(*top));
            *self.entry(*top) = Entry { first_child: 0, state: State::Linked, ..entry };
        }
        if length > self.entries.capacity() {
            // Doubling would waste too much.
            self.entries.reserve_exact(length + length / 8 - self.entries.len());
        }
        self.entries.resize(length, Entry::default());
        roots
    }

    /// Makes a whole tree loose, unless `detach` has taken it apart.
    pub(crate) fn loosen(&mut self, root: u32) {
        if self.state(root) == State::Linked {
            self.make_loose(root, root);
        }
    }

    fn make_loose(&mut self, page: u32, root: u32) {
        let entry = self.entry(page);
        entry.state = State::Loose;
        entry.parent = root;
        self.tops.push(page);
    }

    /// Forgets `top` and all below it. Given a `root` to note, it leaves the unchanged subtrees
    /// loose.
    fn remove(&mut self, top: u32, root: Option<u32>) {
        let mut pending = vec![top];
        while let Some(page) = pending.pop() {
            let mut child = std::mem::take(self.entry(page)).first_child;
            while child != 0 {
                match root {
                    Some(root) if self.state(child) == State::Linked => {
                        self.make_loose(child, root)
                    }
                    _ => pending.push(child),
                }
                child = self.entry(child).next_sibling;
            }
        }
    }

    /// Links the tree at `root`, of the table that had `old_root`, or 0 if it is new.
    pub(crate) fn walk(&mut self, file: &mut File<'_>, root: u32, old_root: u32) -> Result<()> {
        if self.link(root, 0, false, old_root)? {
            self.refill(file, root, old_root)
        } else {
            Ok(())
        }
    }

    /// Links all below `top`, keeping the subtrees that were taken from below `old_root`.
    pub(crate) fn refill(&mut self, file: &mut File<'_>, top: u32, old_root: u32) -> Result<()> {
        let mut pending = vec![top];
        while let Some(page) = pending.pop() {
            let node = file.node(page)?;
            for index in 0..node.children() {
                let child = node.child(index)?;
                if self.link(child, page, false, old_root)? {
                    pending.push(child);
                }
            }
            let mut room = node.page.len();
            for index in 0..node.rows() {
                let cell = node.row(index)?;
                // Cells that overlap would let a small page hold gigabytes of rows.
                room = room.checked_sub(cell.local.len() + 2).ok_or_else(|| damaged(page))?;
                let mut previous = page;
                let mut next = cell.overflow;
                while next != 0 && self.link(next, previous, true, old_root)? {
                    previous = next;
                    next = file.overflow(previous)?.0;
                }
            }
        }
        Ok(())
    }

    /// Puts `page` under `parent`. Returns whether it must be read, which is unless it is kept.
    fn link(&mut self, page: u32, parent: u32, is_overflow: bool, old_root: u32) -> Result<bool> {
        let found = self.entries.get(page as usize).filter(|_| page != 0);
        let old = *found.ok_or_else(|| damaged(page))?;
        let is_kept =
            old.state == State::Loose && old.parent == old_root && old.is_overflow == is_overflow;
        if !is_kept && old.state != State::Unused {
            // Either it was freed and reused with the same bytes, or two pages point to it.
            let mut top = page;
            while top != 0 && self.state(top) != State::Loose {
                top = self.entry(top).parent;
            }
            if top == 0 {
                return Err(damaged(page));
            }
            self.remove(top, None);
        }
        let (state, first_child) =
            if is_kept { (State::Kept, old.first_child) } else { (State::Linked, 0) };
        let next_sibling = self.entry(parent).first_child;
        if parent != 0 {
            self.entry(parent).first_child = page;
        }
        *self.entry(page) = Entry { parent, first_child, next_sibling, state, is_overflow };
        Ok(!is_kept)
    }

    pub(crate) fn finish(&mut self) {
        for index in 0..self.tops.len() {
            if self.state(self.tops[index]) == State::Loose {
                self.remove(self.tops[index], None);
            }
        }
    }
}
