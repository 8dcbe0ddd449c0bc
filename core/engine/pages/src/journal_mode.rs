//! Switches a plain SQLite file to WAL mode.
//!
//! SQLite would do that only if nobody else has a lock on the file. But when another program has
//! copied over a database, the idle connections of our VFS still have theirs.

use std::path::Path;

use crate::error::{Error, Result};
use crate::file::{File, Lock, remove};
use crate::files::with_suffix;
use crate::lock_file::{LockFile, PLAIN_SHARED_BYTES};
use crate::page::{CHANGE_COUNTERS, MAGIC};

/// Changes the header of the database at `path`
/// (<https://www.sqlite.org/fileformat2.html#the_database_header>), unless it is in WAL mode
/// already. That is one write within one sector, so it needs no journal.
///
/// # Errors
/// `Locked` if a plain SQLite is in a transaction, or has left one unfinished; `NotADatabase`;
/// `Io`.
pub fn switch_to_wal(path: &Path) -> Result<()> {
    let file = LockFile::open(path, true, None, || File::open_existing(path, true))?;
    if file.read_array(18)? == [2, 2] {
        return Ok(());
    }
    if !file.try_lock(PLAIN_SHARED_BYTES, Lock::Exclusive)? || may_have_hot_journal(path) {
        return Err(Error::Locked);
    }
    let mut header = file.read_array::<100>(0)?;
    if !header.starts_with(MAGIC) {
        return Err(Error::NotADatabase);
    }
    header[18..20].fill(2);
    // Idle connections then drop their caches.
    for at in CHANGE_COUNTERS {
        header[at + 3] = header[at + 3].wrapping_add(1);
    }
    remove(&with_suffix(path, "-journal"))?;
    file.write(0, &header)?;
    file.sync()
}

/// Whether the database at `path` may have a half-written transaction
/// (<https://www.sqlite.org/lockingv3.html#hot_journals>).
pub fn may_have_hot_journal(path: &Path) -> bool {
    let path = with_suffix(path, "-journal");
    let first_byte = || File::open_existing(&path, false)?.read_array(0);
    path.exists() && !matches!(first_byte(), Ok([0]))
}
