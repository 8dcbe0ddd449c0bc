//! Turns a plain SQLite file into the first database of a cluster, without opening it in SQLite or
//! changing it. The functions block.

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

/// Creates a system database in the empty folder `dir`, with the content of `file` as [`MAIN`]. A file
/// that is not a database is run as SQL text. `hash` becomes the imported hash.
///
/// # Errors
/// `CONFIG_LOAD`; disk errors.
pub(crate) fn adopt(dir: &Path, file: &Path, hash: Option<&str>) -> Result<()> {
    let copy = dir.join("copy");
    let mut head = Vec::new();
    let read = File::open(file).and_then(|it| it.take(MAGIC.len() as u64).read_to_end(&mut head));
    read.map_err(|error| unusable(file, &error))?;
    let refuse = |error: Error| unusable(file, &error.message());
    let had_wal = if head == MAGIC || head.is_empty() {
        recover_into(file, &copy, true)?
    } else {
        let filled = Connection::open_private(&copy)?.run_file(file, &Limits::none());
        filled.map_err(|error| refuse(error.context("it is not a database, and fails as SQL")))?;
        prepare_plain_file(&copy, false).map(|_| true)?
    };
    Connection::open_private(&copy)?.check_not_old_replica().map_err(refuse)?;
    Database::create(dir, hash, |index| {
        let restoration = Restoration::new(dir, index)?;
        let state = restoration.adopt(MAIN, &copy, had_wal)?;
        restoration.finish().map(|()| (MAIN.to_owned(), state))
    })
}

/// A hash of the pages of `file`, including those in its WAL, or `None` if its schema is empty.
///
/// # Errors
/// `CONFIG_LOAD`.
pub(crate) fn content_hash(file: &Path) -> Result<Option<String>> {
    let has_journal =
        JOURNALS.iter().any(|it| files::len(&beside(file, it)).is_ok_and(|len| len > 0));
    let folder = has_journal.then(TemporaryFolder::new).transpose()?;
    let copy = folder.as_ref().map(|folder| folder.path().join("copy"));
    copy.iter().try_for_each(|copy| recover_into(file, copy, false).map(drop))?;
    let hash = || {
        let mut input = File::open(copy.as_deref().unwrap_or(file))?;
        let mut buffer = vec![0; 1 << 16];
        input.read_exact(&mut buffer[..HEADERS])?;
        if !buffer.starts_with(MAGIC) {
            return Err(io::Error::other("it is not an SQLite database"));
        }
        // The schema is a leaf without cells.
        if buffer[100] == 13 && buffer[103..105] == [0, 0] {
            return Ok(None);
        }
        for range in VOLATILE {
            buffer[range].fill(0);
        }
        let mut hash = Sha256::new();
        let mut filled = HEADERS;
        while filled > 0 {
            hash.update(&buffer[..filled]);
            filled = input.read(&mut buffer)?;
        }
        let hash = hash.finalize();
        Ok(Some(hex(&std::array::from_fn(|at| hash[at]))))
    };
    hash().map_err(|error| unusable(file, &error))
}

/// The sizes and modification times of an SQLite file and its WAL. It is empty if both are missing or
/// empty, because merely opening a database can create them.
pub fn file_stamp(file: &Path) -> String {
    let stamp = |suffix| {
        let found = fs::metadata(beside(file, suffix)).ok().filter(|found| found.len() > 0)?;
        let time = found.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Some(format!("{} {}\n", found.len(), time.unwrap_or_default().as_nanos()))
    };
    ["", "-wal"].into_iter().filter_map(stamp).collect()
}

/// Makes `copy` a file in WAL mode with all commits of `file`, and returns whether that is in WAL mode.
fn recover_into(file: &Path, copy: &Path, checks: bool) -> Result<bool> {
    let stamp = file_stamp(file);
    for suffix in JOURNALS.into_iter().filter(|it| beside(file, it).exists()).chain([""]) {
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

fn unusable(file: &Path, reason: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorCode::ConfigLoad, format!("{} cannot be loaded: {reason}", file.display()))
}
