//! [`Reader`]: snapshots of a database, in any thread or process.

mod known_checksums;
mod read_ahead;

use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

use quorumlite_base::env;

use self::known_checksums::{Generation, KnownChecksums};
use self::read_ahead::ReadAhead;
use crate::error::{Error, Result};
use crate::file::Lock;
use crate::files::{Files, Paths};
use crate::lock_file::OWN_SHARED_BYTE;
use crate::page::{Pages, Position, Shape, page_checksum};
use crate::wal::WalState;
use crate::wal_index::{Header, MARKS};

/// An attempt to begin fails only while another user is within a few steps of the protocol.
const IMMEDIATE_ATTEMPTS: u32 = 10;
const RETRY_INTERVAL: Duration = Duration::from_millis(1);
/// About 10 seconds, as in SQLite.
const MAX_ATTEMPTS: u32 = 10_000;

/// Reads one snapshot at a time, like a connection of SQLite. It needs the writer only to open: it
/// continues if the writer closes or dies, and sees the commits of the next one.
///
/// A snapshot never blocks commits, but the WAL grows until it ends. The methods of [`Pages`]
/// describe the last snapshot, and reading needs one that has not ended.
pub struct Reader {
    files: Files,
    last: Option<Snapshot>,
    /// The read mark that this holds, and the number of frames that it need not look at.
    pin: Option<(usize, u32)>,
    /// For reading frames.
    buffer: Vec<u8>,
    checksums: KnownChecksums,
    /// It is empty between snapshots.
    ahead: ReadAhead,
}

/// The open files of a [`Reader`]. To other programs, it is like a connection that has closed.
pub struct SuspendedReader(Reader);

#[derive(Clone, Copy)]
struct Snapshot {
    header: Header,
    state: WalState,
    position: Position,
}

impl Reader {
    /// Opens a database that a writer has open.
    ///
    /// # Errors
    /// `NotOpen` if nobody has it open; `Locked`; `Io`.
    pub fn open(paths: &Paths) -> Result<Reader> {
        Reader::open_with(paths, None)
    }

    /// As [`Reader::open`], with the `checksums` that the node has lent if this process is a guest.
    pub fn open_with(paths: &Paths, checksums: Option<&std::fs::File>) -> Result<Reader> {
        Files::open_for_reader(paths, checksums).map(Reader::new)
    }

    fn new(files: Files) -> Reader {
        Reader {
            files,
            last: None,
            pin: None,
            buffer: Vec::new(),
            checksums: KnownChecksums::default(),
            ahead: ReadAhead::default(),
        }
    }

    /// Another reader of the same database. It needs one descriptor, where [`Reader::open`] needs
    /// five.
    pub fn try_clone(&self) -> Result<Reader> {
        self.files.try_clone().map(Reader::new)
    }

    /// Ends the current snapshot, and begins one of the last commit. Pages that were read at the
    /// same position are still valid.
    ///
    /// # Errors
    /// `NotOpen` if the position of the files is not known: the writer is still recovering, or
    /// another program has written since it closed. `Locked` if a suspended program blocks all read
    /// marks; `Io`.
    pub fn begin(&mut self) -> Result<Position> {
        self.end()?;
        for attempt in 0..MAX_ATTEMPTS {
            match self.files.index.header() {
                Some(header) => match self.try_begin(header) {
                    Ok(Some(position)) => return Ok(position),
                    failed => self.end().and(failed).map(drop)?,
                },
                None if attempt > IMMEDIATE_ATTEMPTS => return Err(Error::NotOpen),
                None => {}
            }
            if attempt >= IMMEDIATE_ATTEMPTS {
                env::block_for(RETRY_INTERVAL);
            }
        }
        Err(Error::Locked)
    }

    /// The position of the last snapshot, unless the WAL has changed since. This needs no
    /// system call, and does not protect any page.
    pub fn unchanged_position(&self) -> Option<Position> {
        Some(self.last.filter(|last| self.files.index.header() == Some(last.header))?.position)
    }

    /// Reads a page of the last snapshot, which may have ended, without a read mark. Returns false
    /// if the WAL has changed since, or after any error. `page` then has no meaning.
    ///
    /// Nothing that a snapshot of the last commit reads is overwritten before another header is
    /// published: a checkpoint writes only pages that it finds in the WAL, and the WAL starts again
    /// only after its new header. So a page is right if the header is still the same afterwards.
    pub fn read_if_unchanged(&mut self, number: u32, page: &mut [u8]) -> bool {
        let Some(Snapshot { state, .. }) = self.last else { return false };
        let read = self.read_page(&state, self.files.index.backfilled(), number, page);
        fence(Ordering::Acquire);
        read.is_ok() && self.unchanged_position().is_some()
    }

    /// Moves the current snapshot to the last commit if `accepts` agrees, and returns whether it
    /// did. `accepts` gets that commit's position, and the numbers of the pages that may have
    /// changed.
    ///
    /// The snapshot keeps its read mark. An earlier mark protects later frames as well, and mark 0
    /// lets the WAL start again only before it has any later frame.
    ///
    /// # Errors
    /// As [`Reader::begin`]; `Malformed` without a snapshot. The snapshot is unchanged then.
    pub fn advance(
        &mut self,
        accepts: impl FnOnce(Position, &mut dyn Iterator<Item = u32>) -> bool,
    ) -> Result<bool> {
        let (Some(old), Some((mark, skipped))) = (self.last, self.pin) else {
            return Err(Error::Malformed);
        };
        let attempt = |_| {
            let header = self.files.index.header()?;
            let known = (header == old.header).then_some(Ok(old.position));
            let position = known.or_else(|| self.files.checksums.position(&header).transpose())?;
            Some(position.map(|position| Snapshot { header, state: header.state(), position }))
        };
        let new = (0..IMMEDIATE_ATTEMPTS).find_map(attempt).ok_or(Error::NotOpen)??;
        let (known, skipped) =
            if new.state.salt == old.state.salt { (old.state.frames, skipped) } else { (0, 0) };
        let index = &mut self.files.index;
        index.map_up_to(new.state.frames)?;
        let mut changed = (known + 1..=new.state.frames).map(|frame| index.page_of(frame));
        let is_accepted = accepts(new.position, &mut changed);
        if is_accepted {
            self.last = Some(new);
            self.pin = Some((mark, skipped));
        }
        Ok(is_accepted)
    }

    /// If the current snapshot is of the last commit, gives it the read mark that a new one would
    /// get. It then holds back no more of the WAL than necessary, and is protected throughout.
    ///
    /// # Errors
    /// `Malformed` without a snapshot; `Io`.
    pub fn renew_mark(&mut self) -> Result<()> {
        let (Some(Snapshot { header, state, .. }), Some((old, _))) = (self.last, self.pin) else {
            return Err(Error::Malformed);
        };
        let index = &self.files.index;
        let is_copied = index.backfilled() == state.frames;
        let is_best =
            if is_copied { old == 0 } else { old != 0 && index.mark(old) == state.frames };
        if is_best {
            return Ok(());
        }
        let Some((new, frame)) = self.lock_mark(state.frames)? else { return Ok(()) };
        let skipped = if new == 0 { state.frames } else { index.backfilled() };
        if frame != state.frames || !self.is_protected(header, new, frame) {
            return index.unlock_marks(new..new + 1);
        }
        self.pin = Some((new, skipped));
        index.unlock_marks(old..old + 1)
    }

    /// The size in bytes of the WAL's frames up to the last commit. This needs no system call.
    pub fn wal_bytes(&self) -> u64 {
        let state = self.files.index.header().map(|header| header.state());
        state.map_or(0, |state| state.end_of(state.frames) - state.end_of(0))
    }

    /// Ends the current snapshot, if there is one.
    pub fn end(&mut self) -> Result<()> {
        self.ahead = ReadAhead::default();
        self.pin.take().map_or(Ok(()), |(mark, _)| self.files.index.unlock_marks(mark..mark + 1))
    }

    /// Ends the snapshot, and releases all locks. It closes instead if it shares one with a clone.
    pub fn suspend(mut self) -> Option<SuspendedReader> {
        self.end().ok()?;
        if self.files.are_shared() {
            return None;
        }
        self.files.index.leave().ok()?;
        self.files.database.unlock(OWN_SHARED_BYTE).ok()?;
        Some(SuspendedReader(Reader::new(self.files)))
    }

    /// Reads and verifies a page of `state`, whose first `merged_frames` the database file has.
    fn read_page(
        &mut self,
        state: &WalState,
        merged_frames: u32,
        number: u32,
        page: &mut [u8],
    ) -> Result<()> {
        let (files, shape) = (&self.files, state.shape);
        shape.check_page(number, page)?;
        if let Some(frame) = files.index.find(number, merged_frames, state.frames) {
            return state.read_verified(&files.wal, frame, number, page, &mut self.buffer);
        }
        let generation = Generation { salt: state.salt, merged_frames };
        let known = self.checksums.get(&files.checksums, generation, shape, number)?;
        if self.pin.is_some()
            && let Some(ahead) = self.ahead.page(&files.database, shape, number)
            && page_checksum(number, ahead) == known
        {
            page.copy_from_slice(ahead);
            return Ok(());
        }
        files.read_database(shape, number, page)?;
        let found = page_checksum(number, page);
        // A new writer may have rebuilt a damaged checksum file.
        if found == known || found == files.checksums.checksum(number)? {
            Ok(())
        } else {
            Err(Error::DamagedPage(number))
        }
    }

    /// Returns `None` if the attempt must be repeated.
    fn try_begin(&mut self, header: Header) -> Result<Option<Position>> {
        let known = self.last.filter(|last| last.header == header);
        let state = known.map_or_else(|| header.state(), |known| known.state);
        let position = match known {
            Some(known) => Some(known.position),
            None => self.files.checksums.position(&header)?,
        };
        let Some((mark, frame)) = self.lock_mark(state.frames)? else { return Ok(None) };
        let index = &self.files.index;
        self.pin = Some((mark, if mark == 0 { state.frames } else { index.backfilled() }));
        if !self.is_protected(header, mark, frame) {
            return Ok(None);
        }
        let position = position.ok_or(Error::NotOpen)?;
        self.files.index.map_up_to(state.frames)?;
        self.last = Some(Snapshot { header, state, position });
        Ok(Some(position))
    }

    /// Whether `mark`, which had the value `frame` and has just been locked, protects the commit
    /// `header`. Before the lock, a checkpoint may have copied later frames or started the WAL
    /// again.
    fn is_protected(&self, header: Header, mark: usize, frame: u32) -> bool {
        let index = &self.files.index;
        index.header() == Some(header) && (mark == 0 || index.mark(mark) == frame)
    }

    /// Locks a read mark that protects the first `frames`, and returns it with its value.
    fn lock_mark(&self, frames: u32) -> Result<Option<(usize, u32)>> {
        let index = &self.files.index;
        // A second lock on a mark that this reader holds would replace the first.
        let is_other = |mark: &usize| self.pin.is_none_or(|(held, _)| held != *mark);
        if index.backfilled() == frames
            && is_other(&0)
            && index.try_lock_marks(0..1, Lock::Shared)?
        {
            return Ok(Some((0, frames)));
        }
        // An earlier mark is safe too, but holds back checkpoints more than necessary.
        let marks = (1..MARKS).filter(is_other).map(|mark| (mark, index.mark(mark)));
        let mut best = marks.filter(|(_, frame)| *frame <= frames).max_by_key(|(_, frame)| *frame);
        for mark in (1..MARKS).filter(is_other) {
            if best.is_none_or(|(_, frame)| frame < frames) && index.try_set_mark(mark, frames)? {
                best = Some((mark, frames));
            }
        }
        match best {
            Some((mark, _)) if index.try_lock_marks(mark..mark + 1, Lock::Shared)? => Ok(best),
            _ => Ok(None),
        }
    }
}

impl SuspendedReader {
    /// Returns the reader, unless any of its files has been deleted or replaced at `paths`.
    pub fn resume(self, paths: &Paths) -> Option<Reader> {
        let SuspendedReader(reader) = self;
        let is_locked = reader.files.database.try_lock(OWN_SHARED_BYTE, Lock::Shared).ok()?;
        if !is_locked || !reader.files.are_at(paths) {
            return None;
        }
        reader.files.index.rejoin().ok()?;
        Some(reader)
    }
}

impl Pages for Reader {
    fn shape(&self) -> Shape {
        self.last.map_or(Shape { page_size: 0, page_count: 0 }, |last| last.state.shape)
    }

    fn checksum(&self) -> u64 {
        self.last.map_or(0, |last| last.position.checksum)
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        let (Some(Snapshot { state, .. }), Some((_, skipped))) = (self.last, self.pin) else {
            return Err(Error::Malformed);
        };
        self.read_page(&state, skipped, number, page)
    }
}
