//! [`WalIndex`]: a private copy of the WAL index, valid while a reader holds its snapshot.
//!
//! The format is documented (<https://www.sqlite.org/walformat.html>, section 2): two copies of a
//! header, the checkpoint state, and page numbers with a hash table for every 4096 frames.
//!
//! The copied header may be newer than the reader. The reader's lock keeps the WAL from restarting
//! and checkpoints from passing its snapshot, so all frames up to that header stay valid. The
//! exception is a fully checkpointed WAL, which may restart; the copy records that, and SQLite then
//! reads only the main file.
//!
//! For the same reasons, a header saved with the snapshot ([`WalState`]) stays valid. SQLite
//! ignores later frames in the index.

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicU32, Ordering, fence};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Result;
use rusqlite::{Connection, ffi};

use crate::runtime::error::code_name;
use crate::runtime::internal::node_error;

/// The size of a region, in bytes and in words.
pub(crate) const REGION: usize = 32 << 10;
const WORDS: usize = REGION / 4;

/// The size of one header copy, in words.
const HEADER: usize = 12;
/// The words between the headers and the page numbers: checkpoint progress, read marks and locks.
const CHECKPOINT: std::ops::Range<usize> = 2 * HEADER..34;
/// Header word offsets: the last frame, and the salts, which change when the WAL restarts.
const LAST_FRAME: usize = 4;
const SALTS: [usize; 2] = [8, 9];
/// Frames per region, and how many of the first region's slots the headers occupy.
const FRAMES: u32 = 4096;
const HEADER_SLOTS: u32 = CHECKPOINT.end as u32;

/// A torn header is retried by spinning, then by sleeping in case its writer was preempted.
const ATTEMPTS: u32 = 100;
const SLEEPS: u32 = 50_000;
const SLEEP: Duration = Duration::from_micros(100);

/// A state of the WAL: its header and checkpoint progress.
#[derive(Clone, Copy)]
pub(crate) struct WalState {
    header: [u32; HEADER],
    checkpoint: [u32; CHECKPOINT.end - CHECKPOINT.start],
}

impl WalState {
    /// The current state. `conn` must have read the database before.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn of(conn: &Connection) -> Result<WalState> {
        let (header, checkpoint) = read_header(Shared::of(conn)?.region(0)?)?;
        Ok(WalState { header, checkpoint })
    }

    /// The committed frames that are not checkpointed, counted from 0.
    pub(crate) fn pending_frames(&self) -> std::ops::Range<u32> {
        self.checkpoint[0]..self.header[LAST_FRAME]
    }

    /// Whether there was no commit between the two states.
    pub(crate) fn is_same(&self, other: &WalState) -> bool {
        self.header == other.header
    }
}

/// A region. As in SQLite, it is read word by word, since the writer may be changing it.
type Region = Vec<AtomicU32>;

#[derive(Default)]
pub(crate) struct WalIndex {
    /// SQLite keeps pointers into these until the file is closed, so none is ever resized.
    regions: Vec<Region>,
    /// The WAL's salts and the last frame copied. Frames up to that one never change.
    copied: Option<([u32; 2], u32)>,
}

impl WalIndex {
    /// The region `i`, empty where it was not copied.
    pub(crate) fn region(&mut self, i: usize) -> *mut c_void {
        while self.regions.len() <= i {
            self.regions.push((0..WORDS).map(|_| AtomicU32::new(0)).collect());
        }
        self.regions[i].as_ptr().cast_mut().cast()
    }

    /// Copies the index of `reader`, which must already hold a read transaction, and returns its
    /// state. No read may use this copy meanwhile.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn copy(&mut self, reader: &Connection) -> Result<WalState> {
        let state = WalState::of(reader)?;
        self.copy_state(reader, &state).map(|()| state)
    }

    /// As [`WalIndex::copy`], for a `state` observed during the transaction of `reader`.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn copy_state(&mut self, reader: &Connection, state: &WalState) -> Result<()> {
        let shared = Shared::of(reader)?;
        let WalState { header, checkpoint } = state;
        self.region(0);
        let own = &self.regions[0];
        for (i, word) in header.iter().chain(header).chain(checkpoint).enumerate() {
            own[i].store(*word, Ordering::Relaxed);
        }
        let last = header[LAST_FRAME];
        let is_checkpointed = checkpoint[0] == last;
        if last == 0 || is_checkpointed {
            return Ok(());
        }
        let log = SALTS.map(|i| header[i]);
        let known = match self.copied {
            Some((same, frame)) if same == log && frame == last => return Ok(()),
            Some((same, frame)) if same == log && frame < last => frame,
            _ => 0,
        };
        for i in region_of(known + 1)..=region_of(last) {
            let source = shared.region(i)?;
            self.region(i);
            // The numbers of the new frames, and all of the hash table.
            let word_after = |frame: u32| {
                (frame + HEADER_SLOTS).saturating_sub(i as u32 * FRAMES).min(FRAMES) as usize
            };
            for words in [word_after(known)..word_after(last), FRAMES as usize..WORDS] {
                for (own, word) in self.regions[i][words.clone()].iter().zip(&source[words]) {
                    own.store(word.load(Ordering::Relaxed), Ordering::Relaxed);
                }
            }
        }
        // The hash table may already list later frames. A page number in the next slot looks like
        // the remains of a crashed writer, so SQLite removes them before it spills a frame.
        if region_of(last + 1) == region_of(last) {
            let next = ((last + HEADER_SLOTS) % FRAMES) as usize;
            self.regions[region_of(last)][next].store(u32::MAX, Ordering::Relaxed);
        }
        self.copied = Some((log, last));
        Ok(())
    }
}

/// The region that holds the 1-based `frame`.
fn region_of(frame: u32) -> usize {
    ((frame - 1 + HEADER_SLOTS) / FRAMES) as usize
}

/// Reads the checkpoint state between two equal reads of the header, which a restart writes first.
fn read_header(
    region: &[AtomicU32],
) -> Result<([u32; HEADER], [u32; CHECKPOINT.end - CHECKPOINT.start])> {
    let copy = |from: usize| -> [u32; HEADER] {
        std::array::from_fn(|i| region[from + i].load(Ordering::Relaxed))
    };
    // Read the two copies in the opposite order to the writer.
    let try_read = || {
        let first = copy(0);
        fence(Ordering::SeqCst);
        (first == copy(HEADER)).then_some(first)
    };
    for attempt in 0..ATTEMPTS + SLEEPS {
        if let Some(before) = try_read() {
            fence(Ordering::SeqCst);
            let checkpoint =
                std::array::from_fn(|i| region[CHECKPOINT.start + i].load(Ordering::Relaxed));
            fence(Ordering::SeqCst);
            if try_read() == Some(before) {
                return Ok((before, checkpoint));
            }
        }
        match attempt < ATTEMPTS {
            true => std::hint::spin_loop(),
            false => env::block_for(SLEEP),
        }
    }
    Err(node_error("SQLITE_PROTOCOL", "the index of SQLite's write-ahead log keeps changing"))
}

/// The index that all connections to the database share.
struct Shared<'a> {
    file: *mut ffi::sqlite3_file,
    _conn: &'a Connection,
}

impl<'a> Shared<'a> {
    fn of(conn: &'a Connection) -> Result<Shared<'a>> {
        Ok(Shared { file: main_file(conn)?, _conn: conn })
    }

    fn region(&self, i: usize) -> Result<&'a [AtomicU32]> {
        let mut address: *mut c_void = std::ptr::null_mut();
        let number = c_int::try_from(i).unwrap_or(c_int::MAX);
        // SAFETY: the file's connection is open and exclusive to this thread. The arguments match
        // SQLite's own calls, and nothing is extended.
        let code = unsafe {
            match (*self.file).pMethods.as_ref().and_then(|methods| methods.xShmMap) {
                Some(map) => map(self.file, number, REGION as c_int, 0, &mut address),
                None => ffi::SQLITE_IOERR_SHMMAP,
            }
        };
        if code != ffi::SQLITE_OK || address.is_null() {
            let message = format!("cannot map a region of SQLite's WAL index: {}", code_name(code));
            return Err(node_error("SQLITE_IOERR_SHMMAP", message));
        }
        // SAFETY: a region has this size, is aligned to its words, and stays where it is while a
        // connection to the database is open. Others write to it meanwhile: hence atomics.
        Ok(unsafe { std::slice::from_raw_parts(address.cast::<AtomicU32>(), WORDS) })
    }
}

/// The file object of the main database.
pub(crate) fn main_file(conn: &Connection) -> Result<*mut ffi::sqlite3_file> {
    let mut file: *mut ffi::sqlite3_file = std::ptr::null_mut();
    // SAFETY: the handle is open and exclusive to this thread. The operation stores a
    // `sqlite3_file*`, which stays open as long as the connection.
    let code = unsafe {
        ffi::sqlite3_file_control(
            conn.handle(),
            c"main".as_ptr(),
            ffi::SQLITE_FCNTL_FILE_POINTER,
            (&raw mut file).cast(),
        )
    };
    if code != ffi::SQLITE_OK || file.is_null() {
        return Err(node_error("SQLITE_MISUSE", "cannot get the connection's database file"));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::{HEADER, WORDS, read_header, region_of};

    /// This happens on an overloaded machine.
    #[test]
    fn a_torn_header_is_retried() {
        let region: Vec<AtomicU32> = (0..WORDS).map(|_| AtomicU32::new(0)).collect();
        region[0].store(7, Ordering::SeqCst);
        std::thread::scope(|scope| {
            let reads = scope.spawn(|| read_header(&region));
            std::thread::sleep(std::time::Duration::from_millis(50));
            region[HEADER].store(7, Ordering::SeqCst);
            let (header, _) = reads.join().unwrap().unwrap();
            assert_eq!(header[0], 7);
        });
    }

    #[test]
    fn the_first_region_has_fewer_frames() {
        let regions = [1, 4062, 4063, 4062 + 4096, 4062 + 4097].map(region_of);
        assert_eq!(regions, [0, 0, 1, 1, 2]);
    }
}
