//! [`Snapshot`]: the pages that a transaction reads.

use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_pages::proto::{Change, Grant, State};
use quorumlite_pages::{Error, Pages, Position, Reader, Result, Shape};

const MAX_KEPT_BYTES: usize = 128 << 10;
/// A lazy snapshot is pinned after this many pages, so that a commit cannot waste a long query.
const MAX_UNPINNED_READS: u32 = 32;

/// A snapshot of the real files. For the holder of the write lock, it also has the **pending**
/// commits of earlier holders, which are not in the files yet and may still fail.
#[derive(Default)]
pub(crate) struct Snapshot {
    /// `None` without a database, and while the connection is idle.
    files: Option<Box<Readers>>,
    /// The reader holds a read mark, if there is a database.
    is_pinned: bool,
    /// How many more pages a lazy snapshot may read without that mark.
    unpinned_reads_left: u32,
    pending: Vec<Change>,
    /// Whether the pending commits are known to have succeeded.
    pub(crate) is_settled: bool,
    /// The first pages that the holder of the write lock has read, which its commit needs again.
    kept: Option<Vec<(u32, Vec<u8>)>>,
    /// The state with the pending commits.
    pub(crate) state: State,
}

/// The open files of a connection.
pub(crate) struct Readers {
    own: Reader,
    /// The reader from which that was cloned. Other connections find it for as long as it lives.
    _shared: Option<Arc<Reader>>,
}

impl Snapshot {
    /// Uses the files of `shared` from now on, which ends the snapshot.
    pub(crate) fn open_files(&mut self, shared: Arc<Reader>) -> Result<()> {
        self.close_files();
        self.files = Some(Box::new(Readers { own: shared.try_clone()?, _shared: Some(shared) }));
        Ok(())
    }

    /// As [`Snapshot::open_files`], for files that no other connection will use.
    pub(crate) fn use_reader(&mut self, own: Reader) {
        self.close_files();
        self.files = Some(Box::new(Readers { own, _shared: None }));
    }

    pub(crate) fn close_files(&mut self) {
        self.files = None;
        self.is_pinned = false;
        self.kept = None;
    }

    /// The reader, which still has its read mark.
    pub(crate) fn into_reader(self) -> Option<Reader> {
        self.files.map(|files| files.own)
    }

    pub(crate) fn has_files(&self) -> bool {
        self.files.is_some()
    }

    /// Gives the files away between two snapshots, until [`Snapshot::return_files`].
    pub(crate) fn lend_files(&mut self) -> Option<Box<Readers>> {
        self.files.take()
    }

    pub(crate) fn return_files(&mut self, files: Option<Box<Readers>>) {
        self.files = files;
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.is_pinned
    }

    /// Takes the last commit in the files of the database `id`, and pins it. If it `is_lazy` and
    /// that commit was also the previous snapshot, it is not pinned. The caller must then begin
    /// again for a page that [`Snapshot::read_unpinned`] does not provide.
    pub(crate) fn begin(&mut self, id: u64, is_lazy: bool) -> Result<()> {
        self.pending.clear();
        self.state = State::default();
        self.unpinned_reads_left = 0;
        self.kept = None;
        let Some(Readers { own: reader, .. }) = self.files.as_deref_mut() else {
            self.is_pinned = true;
            return Ok(());
        };
        let unchanged = if is_lazy && !self.is_pinned { reader.unchanged_position() } else { None };
        let Position { index, version, checksum } = match unchanged {
            Some(position) => position,
            None => reader.begin()?,
        };
        let Shape { page_size, page_count } = reader.shape();
        self.state = State { id, version, checksum, index, page_size, page_count };
        self.is_pinned = unchanged.is_none();
        if !self.is_pinned {
            self.unpinned_reads_left = MAX_UNPINNED_READS;
        }
        Ok(())
    }

    /// Fills `page` for a lazy snapshot. Returns false if that must be pinned first.
    pub(crate) fn read_unpinned(&mut self, number: u32, page: &mut [u8]) -> bool {
        let Some(left) = self.unpinned_reads_left.checked_sub(1) else { return false };
        self.unpinned_reads_left = left;
        self.files.as_mut().is_some_and(|files| files.own.read_if_unchanged(number, page))
    }

    /// Takes `state`, which the files have, without pinning it. As after a lazy
    /// [`Snapshot::begin`], the caller must begin again before it reads a page.
    pub(crate) fn assume(&mut self, state: State) {
        self.end();
        self.pending.clear();
        self.state = state;
    }

    /// Keeps the first pages that are read from now on, for a commit.
    pub(crate) fn keep_pages(&mut self) {
        self.kept = Some(Vec::new());
    }

    pub(crate) fn end(&mut self) {
        self.unpinned_reads_left = 0;
        self.kept = None;
        if self.is_pinned
            && let Some(Readers { own: reader, .. }) = self.files.as_deref_mut()
        {
            // SQLite ignores errors from unlocking.
            _ = reader.end();
        }
        self.is_pinned = false;
    }

    /// Adds the commits up to the head of `grant`. Returns false if they do not continue the
    /// snapshot.
    pub(crate) fn overlay(&mut self, mut grant: Grant) -> bool {
        let Some(first) = first_missing(&grant, self.state.version) else { return false };
        self.state = grant.head.unwrap_or_default();
        self.pending = grant.pending.split_off(first);
        self.keep_pages();
        true
    }

    /// Moves to the head of `grant`, unless that changes a page that `is_cached`. The transaction
    /// has seen the version `current`. Returns whether it has moved.
    pub(crate) fn advance(
        &mut self,
        grant: Grant,
        current: u64,
        is_cached: impl Fn(u32) -> bool,
    ) -> Result<bool> {
        let head = grant.head.unwrap_or_default();
        let reader = match self.files.as_deref_mut() {
            Some(files) if head.id == self.state.id => &mut files.own,
            _ => return Ok(!head.exists() && !self.state.exists()),
        };
        let mut version = 0;
        let has_moved = reader.advance(|position, changed| {
            let Some(first) = first_missing(&grant, position.version) else { return false };
            // The old pending commits may have failed, which changes their pages too.
            let pending = grant.pending[first..].iter().chain(&self.pending);
            let pending_pages = pending.flat_map(Change::ranges).map(|(number, ..)| number);
            let mut changed = changed.chain(pending_pages);
            version = position.version;
            head.version == current
                || InjectedBug::MoveStaleSnapshot.is_active()
                || !changed.any(&is_cached)
        })?;
        if has_moved {
            self.state.version = version;
            self.overlay(grant);
        }
        Ok(has_moved)
    }

    /// Moves to the last commit in the files if that is `version`, and stops holding back the WAL
    /// before it. Returns whether it is.
    pub(crate) fn renew(&mut self, version: u64) -> Result<bool> {
        let reader = match self.files.as_deref_mut() {
            Some(files) if self.is_pinned => &mut files.own,
            _ => return Ok(false),
        };
        let mut last = None;
        reader.advance(|position, _| {
            last = (position.version == version).then_some(position);
            last.is_some()
        })?;
        let Some(Position { index, checksum, .. }) = last else { return Ok(false) };
        let page_count = reader.shape().page_count;
        self.state = State { version, checksum, index, page_count, ..self.state };
        self.pending.clear();
        self.kept = None;
        reader.renew_mark()?;
        Ok(true)
    }

    /// Whether the files have changed since the snapshot was taken. This needs no system call.
    pub(crate) fn is_outdated(&self) -> bool {
        match &self.files {
            Some(files) => files.own.unchanged_position().is_none(),
            // The commit that creates the database closes its files.
            None => self.state.exists(),
        }
    }

    /// The size of the real WAL's frames in bytes, including those after the snapshot.
    pub(crate) fn wal_bytes(&self) -> u64 {
        self.files.as_ref().map_or(0, |files| files.own.wal_bytes())
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether it has pending commits that may still fail.
    pub(crate) fn has_unsettled(&self) -> bool {
        self.has_pending() && !self.is_settled
    }

    /// Whether one of those changes the page `number`.
    pub(crate) fn is_unsettled(&self, number: u32) -> bool {
        let mut ranges = self.pending.iter().flat_map(Change::ranges);
        !self.is_settled && ranges.any(|(changed, ..)| changed == number)
    }
}

/// The position of the first pending commit that the files lack at `version`.
fn first_missing(grant: &Grant, version: u64) -> Option<usize> {
    let bases = grant.pending.iter().map(|change| change.base_version);
    bases.chain([grant.head.unwrap_or_default().version]).position(|base| base == version)
}

impl Pages for Snapshot {
    fn shape(&self) -> Shape {
        self.state.shape()
    }

    fn checksum(&self) -> u64 {
        self.state.checksum
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        if let Some((_, kept)) = self.kept.iter().flatten().find(|(kept, _)| *kept == number) {
            page.copy_from_slice(kept);
            return Ok(());
        }
        let reader = &mut self.files.as_mut().ok_or(Error::NotOpen)?.own;
        if number <= reader.shape().page_count {
            reader.read(number, page)?;
        } else {
            page.fill(0);
        }
        for change in &self.pending {
            if number > change.result().page_count {
                page.fill(0);
            }
            for (_, offset, bytes) in change.ranges().filter(|(changed, ..)| *changed == number) {
                let target = page.get_mut(offset..offset + bytes.len()).ok_or(Error::Malformed)?;
                target.copy_from_slice(bytes);
            }
        }
        if let Some(kept) = &mut self.kept
            && kept.len() * page.len() < MAX_KEPT_BYTES
        {
            kept.push((number, page.to_vec()));
        }
        Ok(())
    }
}
