//! Copies the database to a plain SQLite file without the internal tables.
//!
//! The copy starts from a page image. If that is an older image, shared with a snapshot transfer,
//! the WAL is copied too: it only grows while an image exists, and SQLite recovers its complete
//! transactions.

use std::ffi::c_int;
use std::io;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::disk::{backup_failed, require_free_bytes};
use quorumlite_base::host::files;
use quorumlite_base::host::files::File;
use quorumlite_base::host::write_back::WriteBack;
use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};

use crate::exec::connection::{has_trailers, prepare_to_check};
use crate::read::admission::ReadKind;
use crate::runtime::internal::INTERNAL_PREFIX;
use crate::runtime::limits::MIN_FREE_BYTES;
use crate::runtime::{error, internal};
use crate::state::meta::Applied;
use crate::storage::database::Database;
use crate::storage::image::Image;
use crate::storage::placeholders::with_placeholders;
use crate::storage::private_copy::{check_cancelled, damaged, on_copy, open, set_journal_mode};
use crate::storage::{image, integrity};
use crate::vfs::memory::vfs::vfs_of;
use crate::vfs::page_trailer::{self, RESERVE};
use crate::vfs::paths::{Files, beside};

/// Bytes copied at a time.
const CHUNK: usize = 1 << 20;
/// Attempts to copy, since the image may expire midway.
const ATTEMPTS: u32 = 3;

impl Database {
    /// Copies the applied state to the new file `copy`, and returns its log index.
    ///
    /// # Errors
    /// `Busy` (`BUSY_IMAGE`) if too much was written meanwhile, several times; cancellation; `BACKUP_FAILED`.
    pub fn copy_to(&self, copy: &Path, cancel: &Cancel) -> Result<u64> {
        self.copy_with_progress(copy, cancel, &|_, _| {})
    }

    /// As [`Database::copy_to`], calling `progress` with the copied and total bytes.
    pub fn copy_with_progress(
        &self,
        copy: &Path,
        cancel: &Cancel,
        progress: &dyn Fn(u64, u64),
    ) -> Result<u64> {
        self.copy_with_retries(copy, cancel, progress)?;
        on_copy(copy, cancel, prepare_to_check, make_plain)
    }

    /// As [`Database::copy_to`], but keeps the internal tables, so that the log can be replayed.
    pub fn copy_replica_to(&self, copy: &Path, cancel: &Cancel) -> Result<u64> {
        self.copy_with_retries(copy, cancel, &|_, _| {})?;
        on_copy(copy, cancel, prepare_to_check, |conn| Ok(Applied::load(conn)?.index()))
    }

    /// The path of the database file in `dir`, a node's directory.
    pub fn path_in(dir: &Path) -> PathBuf {
        Files::in_directory(dir).main
    }

    /// Prepares `dir` and returns the path of its database file.
    pub fn prepare_path(dir: &Path) -> Result<PathBuf> {
        Files::prepare(dir).map(|files| files.main)
    }

    fn copy_with_retries(
        &self,
        copy: &Path,
        cancel: &Cancel,
        progress: &dyn Fn(u64, u64),
    ) -> Result<()> {
        for attempt in 1.. {
            match self.copy_pages(copy, cancel, progress) {
                Err(e) if e.code() == "BUSY_IMAGE" && attempt < ATTEMPTS => {}
                result => {
                    result?;
                    if self.readers().secure_delete() {
                        super::erase::erase_deleted(copy, cancel)?;
                    }
                    break;
                }
            }
        }
        self.health().check_sound()
    }

    fn copy_pages(&self, copy: &Path, cancel: &Cancel, progress: &dyn Fn(u64, u64)) -> Result<()> {
        let wanted = self.applied_index();
        let image = match self.image_with_grace_period(cancel) {
            Err(e) if crate::vfs::disk_full::is_disk_full(&e) => None,
            image => image?,
        };
        // SQLite would replay the WAL of an earlier attempt over the new copy.
        remove(&beside(copy, "-wal"))?;
        let mut file = create(copy)?;
        let Some(image) = image else { return self.copy_snapshot(&file, copy, cancel, progress) };
        check_free_space(&file, image.len()).map_err(|e| backup_failed("write", copy, e))?;
        let (mut offset, mut disk) = (0, WriteBack::default());
        while offset < image.len() {
            check_cancelled(cancel)?;
            let bytes = image.read(offset, CHUNK)?;
            let has_space = check_free_space(&file, bytes.len() as u64);
            has_space
                .and_then(|()| file.write_all(&bytes))
                .and_then(|()| disk.wrote(&file, bytes.len(), self.applied_index() > wanted))
                .map_err(|e| backup_failed("write", copy, e))?;
            offset += bytes.len() as u64;
            progress(offset, image.len());
        }
        if image.applied().index() < wanted {
            self.copy_wal(&image, &beside(copy, "-wal"), cancel)?;
            // SQLite silently drops a damaged frame and all that follow it.
            if on_copy(copy, cancel, prepare_to_check, Applied::load)?.index() < wanted {
                self.verify_pages(cancel)?;
                return Err(damaged("its write-ahead log ends early"));
            }
        }
        Ok(())
    }

    /// Copies with SQLite's backup API (<https://www.sqlite.org/backup.html>) into the empty `file` at
    /// `copy`. That is slower than an image, but needs no checkpoint, which a session may prevent.
    fn copy_snapshot(
        &self,
        file: &File,
        copy: &Path,
        cancel: &Cancel,
        progress: &dyn Fn(u64, u64),
    ) -> Result<()> {
        const PAGES: c_int = 256;
        let deadline = env::now() + env::FOREVER;
        let permit = self.readers().0.admission.queue(ReadKind::Snapshot).try_permit();
        let permit = permit.ok_or_else(image::busy)?;
        let snapshot = self.readers().snapshot(false, deadline, cancel, permit)?;
        snapshot.protect();
        let copy_from = |from: &Connection| {
            let _trailers = page_trailer::expect_in_new_files(has_trailers(from)?);
            let mut to = open(copy, cancel)?;
            set_journal_mode(&to, "off")?;
            let page: u32 =
                internal::with(from, "PRAGMA page_size", |s| s.query_row([], |row| row.get(0)))?;
            let bytes = |pages: c_int| u64::from(pages.unsigned_abs()) * u64::from(page);
            let failed = |e| backup_failed("write", copy, io::Error::other(error::internal(e)));
            let backup = Backup::new(from, &mut to).map_err(failed)?;
            loop {
                check_cancelled(cancel)?;
                check_free_space(file, bytes(PAGES))
                    .map_err(|e| backup_failed("write", copy, e))?;
                let (step, pages) = (backup.step(PAGES).map_err(failed)?, backup.progress());
                progress(bytes(pages.pagecount - pages.remaining), bytes(pages.pagecount));
                match step {
                    StepResult::Done => return Ok(()),
                    StepResult::More if !self.readers().0.interrupt.load(Ordering::Relaxed) => {}
                    _ => return Err(image::busy()),
                }
            }
        };
        snapshot.host(deadline, cancel, |_, reader, _| Ok(copy_from(&reader.conn)))?
    }

    /// Copies what was committed since the image was made.
    fn copy_wal(&self, image: &Image, copy: &Path, cancel: &Cancel) -> Result<()> {
        let log = &self.shared.files.wal;
        let failed = |e| backup_failed("write", copy, e);
        let mut from = File::open(log).map_err(|e| backup_failed("read", log, e))?;
        let mut left = from.len().map_err(failed)?;
        let mut to = create(copy)?;
        while left > 0 {
            check_cancelled(cancel)?;
            let some = left.min(CHUNK as u64);
            let copied = check_free_space(&to, some)
                .and_then(|()| io::copy(&mut (&mut from).take(some), &mut to));
            match copied.map_err(failed)? {
                0 => break,
                bytes => left -= bytes,
            }
        }
        image.check()
    }
}

/// Checks every page of a copy, as for a received image.
///
/// # Errors
/// `Corruption` (`CORRUPTION_DATABASE`); cancellation.
pub fn check_copy(copy: &Path, cancel: &Cancel) -> Result<()> {
    on_copy(copy, cancel, prepare_to_check, |conn| {
        integrity::problems(conn)?.first().map_or(Ok(()), |problem| Err(damaged(problem)))
    })
}

/// Vacuums a copy into the new file `to`, preserving rowids.
///
/// # Errors
/// `BACKUP_FAILED`; cancellation.
pub fn vacuum_copy(copy: &Path, to: &Path, cancel: &Cancel) -> Result<()> {
    // SQLite accepts an empty file and keeps its permissions.
    let file = create(to)?;
    files::len(copy)
        .and_then(|bytes| check_free_space(&file, bytes))
        .map_err(|e| backup_failed("write", to, e))?;
    on_copy(copy, cancel, prepare_to_check, |conn| vacuum_into(conn, to, 0))
}

/// Vacuums the database of `conn` into the empty or missing file `to`, with the same rowids and with
/// page checksums. The result is not in WAL mode.
pub(crate) fn vacuum_replica_into(conn: &Connection, to: &Path) -> Result<()> {
    // The new file inherits this, so that its free pages are written and get checksums too.
    internal::batch(conn, "PRAGMA secure_delete = ON")?;
    let _trailers = page_trailer::expect_in_new_files(true);
    vacuum_into(conn, to, RESERVE)
}

fn vacuum_into(conn: &Connection, to: &Path, reserve: u8) -> Result<()> {
    // The source of an import is open through SQLite's own VFS.
    let vfs = vfs_of(to)?.to_string_lossy();
    let name = image::file_uri(to, &format!("vfs={vfs}&reserve={reserve}"))?;
    // A failed attempt is rolled back, which leaves the file empty.
    with_placeholders(conn, || internal::with(conn, "VACUUM INTO ?1", |s| s.execute([&name])))
        .map(drop)
}

/// Drops the internal tables, and returns the applied index.
fn make_plain(conn: &Connection) -> Result<u64> {
    // Erase the pages of the dropped internal tables.
    internal::batch(conn, "PRAGMA secure_delete = ON; PRAGMA foreign_keys = OFF")?;
    // A database in WAL mode cannot be opened in a read-only directory.
    set_journal_mode(conn, "delete")?;
    let index = Applied::load(conn)?.index();
    let own = "SELECT name FROM sqlite_schema WHERE type = 'table' AND substr(name, 1, ?1) = ?2";
    let own: Vec<String> = internal::with(conn, own, |s| {
        s.query_map((INTERNAL_PREFIX.len() as i64, INTERNAL_PREFIX), |row| row.get(0))?.collect()
    })?;
    let drop: String = own.iter().map(|name| format!("DROP TABLE {name};")).collect();
    internal::batch(conn, &format!("BEGIN; {drop} COMMIT"))?;
    Ok(index)
}

/// Checks the disk before a write.
///
/// # Errors
/// Writing `bytes` would leave too little free space.
pub fn check_free_space(file: &File, bytes: u64) -> io::Result<()> {
    file.on_disk().map_or(Ok(()), |file| require_free_bytes(file, bytes, MIN_FREE_BYTES))
}

fn remove(path: &Path) -> Result<()> {
    match files::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(backup_failed("remove", path, e)),
        _ => Ok(()),
    }
}

fn create(path: &Path) -> Result<File> {
    File::create(path).map_err(|e| backup_failed("create", path, e))
}
