//! Shows the pages of a database as they will be after commits that are not in the log yet.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;

use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::host::system::FileExt;

use super::Store;
use super::errors::unavailable;
use crate::delta::Delta;
use crate::error::Error;
use crate::file::at;
use crate::page::{Pages, Shape, empty_database};
use crate::proto::{Change, State};
use crate::reader::Reader;

/// Changed pages beyond this many bytes go to a temporary file.
const MEMORY_BYTES: usize = 16 << 20;
/// A database that does not exist looks like an empty one of this shape.
const ABSENT: Shape = Shape { page_size: 4096, page_count: 1 };

/// Where the versions have their pages.
struct Sources<'a> {
    file: Option<Reader>,
    memory: Vec<u8>,
    spilled: Option<File>,
    /// The bytes in both, of which those in memory come first.
    len: u64,
    dir: &'a Path,
    /// The first failure of this machine.
    fault: Option<quorumlite_base::error::Error>,
}

#[derive(Clone)]
struct Version<'a> {
    sources: &'a RefCell<Sources<'a>>,
    shape: Shape,
    checksum: u64,
    /// Later pages are zeros unless they have changed.
    pages_in_file: u32,
    /// The offset of each changed page.
    changed: BTreeMap<u32, u64>,
}

impl Store {
    /// Calls `each` for each of `changes`, with the pages before and after it and the numbers of
    /// those that it writes. The changes must continue the applied state, and the log must have
    /// their chunks.
    ///
    /// # Errors
    /// `Unavailable` for a fault of this node, even if `each` has seen it first. Otherwise the
    /// inner result is that of `each`.
    pub fn preview(
        &self,
        name: &str,
        changes: &[Change],
        each: impl FnMut(&mut dyn Pages, &mut dyn Pages, &BTreeSet<u32>) -> Result<()>,
    ) -> Result<Result<()>> {
        let local = |error: quorumlite_base::error::Error| {
            unavailable(&format!("the leader cannot read the database: {}", error.message()))
        };
        let (file, state) = self.snapshot(name).map_err(local)?.unzip();
        let state = state.unwrap_or_default();
        if changes.first().is_some_and(|first| first.base_version != state.version) {
            return Err(unavailable("the leader's file of the database is behind: retry later"));
        }
        let sources = RefCell::new(Sources {
            file,
            memory: Vec::new(),
            spilled: None,
            len: 0,
            dir: self.places.dir(),
            fault: None,
        });
        let result = Version::of(&sources, state, state.exists())
            .and_then(|first| self.visit_versions(first, changes, each));
        let Some(fault) = sources.borrow_mut().fault.take() else { return result.map_err(local) };
        if fault.code() == ErrorCode::CorruptionPages {
            // The snapshot would keep the verification from emptying the WAL.
            sources.borrow_mut().file = None;
            _ = self.replicas.verify(name);
        }
        Err(local(fault))
    }

    /// The inner result is that of `each`.
    fn visit_versions(
        &self,
        mut old: Version<'_>,
        changes: &[Change],
        mut each: impl FnMut(&mut dyn Pages, &mut dyn Pages, &BTreeSet<u32>) -> Result<()>,
    ) -> Result<Result<()>> {
        for change in changes {
            let mut written = BTreeSet::new();
            let mut new = self.advance(&old, change, &mut written)?;
            // The pages that a commit discards count as written.
            let kept = if change.result().is_independent() { 0 } else { new.shape.page_count };
            written.extend(kept + 1..=old.shape.page_count);
            if let Err(error) = each(&mut old, &mut new, &written) {
                return Ok(Err(error));
            }
            old = new;
        }
        Ok(Ok(()))
    }

    /// Returns the version after `change`, and adds the pages that it writes to `written`.
    fn advance<'a>(
        &self,
        old: &Version<'a>,
        change: &Change,
        written: &mut BTreeSet<u32>,
    ) -> Result<Version<'a>> {
        let state = change.result();
        let mut new = if state.is_independent() {
            Version::of(old.sources, state, false)?
        } else {
            Version { shape: state.shape(), checksum: state.checksum, ..old.clone() }
        };
        if !state.exists() {
            return Ok(new);
        }
        new.pages_in_file = new.pages_in_file.min(state.page_count);
        new.changed.split_off(&(state.page_count + 1));
        let database = self.catalog.database(&change.database);
        let parts = database.history.lock().chunk_parts(state.version);
        if parts.len() != change.chunks as usize {
            return Err(unavailable("the chunks of the commit have expired"));
        }
        for part in parts {
            let changes = self.entries.read(part.index)?;
            new.apply(changes.get(part.slot).ok_or(Error::Malformed)?, written)?;
        }
        new.apply(change, written)?;
        Ok(new)
    }
}

impl<'a> Version<'a> {
    /// The file if it `has_pages`, and otherwise an empty database that has grown to the size in
    /// `state`.
    fn of(sources: &'a RefCell<Sources<'a>>, state: State, has_pages: bool) -> Result<Version<'a>> {
        let shape = if state.exists() { state.shape() } else { ABSENT };
        let pages_in_file = if has_pages { shape.page_count } else { 0 };
        let mut changed = BTreeMap::new();
        if !has_pages {
            changed.insert(1, sources.borrow_mut().add(&empty_database(shape.page_size))?);
        }
        Ok(Version { sources, shape, checksum: state.checksum, pages_in_file, changed })
    }

    fn apply(&mut self, change: &Change, written: &mut BTreeSet<u32>) -> Result<()> {
        let delta = Delta::parse(&change.delta)?;
        let mut page = self.shape.zeros();
        if delta.shape() != self.shape {
            return Err(Error::Malformed.into());
        }
        let mut ranges = delta.ranges().peekable();
        while let Some(&(number, ..)) = ranges.peek() {
            self.read(number, &mut page)?;
            while let Some((_, offset, bytes)) = ranges.next_if(|range| range.0 == number) {
                page[offset..offset + bytes.len()].copy_from_slice(bytes);
            }
            self.changed.insert(number, self.sources.borrow_mut().add(&page)?);
            written.insert(number);
        }
        Ok(())
    }
}

impl Pages for Version<'_> {
    fn shape(&self) -> Shape {
        self.shape
    }

    fn checksum(&self) -> u64 {
        self.checksum
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> crate::Result<()> {
        self.shape.check_page(number, page)?;
        let sources = &mut *self.sources.borrow_mut();
        let read = match (self.changed.get(&number), &mut sources.file) {
            (Some(offset), _) => sources.read(*offset, page),
            (None, Some(file)) if number <= self.pages_in_file => file.read(number, page),
            (None, _) => {
                page.fill(0);
                Ok(())
            }
        };
        read.map_err(|error| {
            sources.fault.get_or_insert(error.into());
            Error::NotOpen
        })
    }
}

impl Sources<'_> {
    /// Stores a changed page, and returns its offset.
    fn add(&mut self, page: &[u8]) -> crate::Result<u64> {
        let offset = self.len;
        if self.spilled.is_none() && self.memory.len() >= MEMORY_BYTES {
            self.spilled = Some(tempfile::tempfile_in(self.dir).map_err(at(self.dir))?);
        }
        match &self.spilled {
            Some(file) => file.write_all_at(page, offset).map_err(at(self.dir))?,
            None => self.memory.extend_from_slice(page),
        }
        self.len += page.len() as u64;
        Ok(offset)
    }

    fn read(&self, offset: u64, page: &mut [u8]) -> crate::Result<()> {
        match &self.spilled {
            Some(file) if offset >= self.memory.len() as u64 => {
                file.read_exact_at(page, offset).map_err(at(self.dir))?
            }
            _ => page.copy_from_slice(&self.memory[offset as usize..][..page.len()]),
        }
        Ok(())
    }
}
