//! Reads a user's SQLite file or dump without opening it in SQLite or changing it, to hash it or to
//! make it the first database of a cluster. The functions block.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_pages::MAIN;
use quorumlite_pages::store::Restoration;
use quorumlite_sqlite::{Connection, Limits, prepare_plain_file};
use quorumlite_system::Database;
use sha2::{Digest, Sha256};

use crate::directory::hex;

const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The database header, and that of the schema's first page
/// (<https://www.sqlite.org/fileformat2.html#the_database_header>).
const HEADERS: usize = 108;
/// What a checkpoint or a change of the journal mode may change in the former.
const VOLATILE: [std::ops::Range<usize>; 3] = [18..20, 24..32, 92..100];
const JOURNALS: [&str; 2] = ["-wal", "-journal"];

/// Creates a system database in the folder `dir`, with the content of `file` as [`MAIN`]. A file
/// that is not a database is run as SQL text. `hash` becomes the imported hash.
///
/// # Errors
/// `CONFIG_LOAD`; disk errors.
pub(crate) fn create_database(dir: &Path, file: &Path, hash: Option<&str>) -> Result<()> {
    let copy = dir.join("copy");
    let had_wal = checked_copy(file, &copy)?;
    Database::create(dir, hash, |index| {
        let restoration = Restoration::new(dir, index)?;
        let state = restoration.adopt(MAIN, &copy, had_wal)?;
        restoration.finish()?;
        Ok((MAIN.to_owned(), state))
    })
}

/// Makes `copy` a database in WAL mode from `file`. Returns false if that has another mode.
fn checked_copy(file: &Path, copy: &Path) -> Result<bool> {
    let refuse = |error: Error| unusable(file, &error.message());
    let had_wal = if is_database(file)? {
        recover_into(file, copy, true)?
    } else {
        let filled = Connection::open_private(copy)?.run_file(file, &Limits::none());
        filled.map_err(|error| refuse(error.context("it is not a database, and fails as SQL")))?;
        prepare_plain_file(copy, false)?;
        true
    };
    Connection::open_private(copy)?.check_not_old_replica().map_err(refuse)?;
    Ok(had_wal)
}

/// An empty file counts as a database, as it does for SQLite.
fn is_database(file: &Path) -> Result<bool> {
    let mut head = Vec::new();
    let read =
        File::open(file).and_then(|input| input.take(MAGIC.len() as u64).read_to_end(&mut head));
    read.map_err(|error| unusable(file, &error))?;
    Ok(head == MAGIC || head.is_empty())
}

/// The [`content_hash`] of a database, or a hash of the bytes of a dump or a compressed file.
///
/// # Errors
/// `CONFIG_LOAD`.
pub(crate) fn import_hash(file: &Path) -> Result<Option<String>> {
    if is_database(file)? {
        return content_hash(file);
    }
    File::open(file).and_then(hash_of).map(Some).map_err(|error| unusable(file, &error))
}

/// A hash of the pages of `file`, including those in its WAL, or `None` if its schema is empty.
///
/// # Errors
/// `CONFIG_LOAD`.
pub(crate) fn content_hash(file: &Path) -> Result<Option<String>> {
    let has_content = |suffix| files::len(&beside(file, suffix)).is_ok_and(|bytes| bytes > 0);
    let hash = if JOURNALS.into_iter().any(has_content) {
        let folder = TemporaryFolder::new()?;
        let copy = folder.path().join("copy");
        recover_into(file, &copy, false)?;
        hash_pages(&copy)
    } else {
        hash_pages(file)
    };
    hash.map_err(|error| unusable(file, &error))
}

/// As [`content_hash`], for a file without journals.
fn hash_pages(file: &Path) -> io::Result<Option<String>> {
    let mut input = File::open(file)?;
    let mut headers = [0; HEADERS];
    input.read_exact(&mut headers)?;
    if !headers.starts_with(MAGIC) {
        return Err(io::Error::other("it is not an SQLite database"));
    }
    // The schema is a leaf without cells.
    if headers[100] == 13 && headers[103..105] == [0, 0] {
        return Ok(None);
    }
    for range in VOLATILE {
        headers[range].fill(0);
    }
    hash_of(headers.as_slice().chain(input)).map(Some)
}

/// The first half of the SHA-256 of `input`, in hexadecimal.
fn hash_of(mut input: impl Read) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1 << 16];
    while let filled @ 1.. = input.read(&mut buffer)? {
        hash.update(&buffer[..filled]);
    }
    let hash = hash.finalize();
    Ok(hex(&std::array::from_fn(|at| hash[at])))
}

/// The sizes and modification times of an SQLite file and its WAL. It is empty if both are missing
/// or empty, because merely opening a database can create them.
pub fn file_stamp(file: &Path) -> String {
    let stamp = |suffix| {
        let found = fs::metadata(beside(file, suffix)).ok().filter(|found| found.len() > 0)?;
        let time = found.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Some(format!("{} {}\n", found.len(), time.unwrap_or_default().as_nanos()))
    };
    ["", "-wal"].into_iter().filter_map(stamp).collect()
}

/// Makes `copy` a file in WAL mode with all commits of `file`, and returns whether that is in WAL
/// mode.
fn recover_into(file: &Path, copy: &Path, checks: bool) -> Result<bool> {
    let stamp = file_stamp(file);
    for suffix in JOURNALS.into_iter().filter(|suffix| beside(file, suffix).exists()).chain([""]) {
        let copied = File::open(beside(file, suffix))
            .and_then(|mut from| io::copy(&mut from, &mut files::create(&beside(copy, suffix))?));
        copied.map_err(|error| unusable(file, &error))?;
    }
    if file_stamp(file) != stamp {
        return Err(unusable(file, &"it is changing: stop the programs that write to it"));
    }
    let name = |error: Error| error.message().replace(&*copy.to_string_lossy(), "it");
    prepare_plain_file(copy, checks).map_err(|error| unusable(file, &name(error)))
}

/// SQLite puts its journals beside the target of a symbolic link.
fn beside(file: &Path, suffix: &str) -> PathBuf {
    let mut name = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned()).into_os_string();
    name.push(suffix);
    name.into()
}

pub(crate) fn unusable(file: &Path, reason: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorCode::ConfigLoad, format!("{} cannot be loaded: {reason}", file.display()))
}
