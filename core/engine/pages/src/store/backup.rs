//! Writes all databases of a store to one stream, and builds a store from such a stream.
//!
//! The databases are read one after the other while commits continue. The log entries of that time
//! follow them in the stream, so that a restore reaches one log index for all.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use prost::Message;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::frames::frame;
use quorumlite_base::host::files;

use super::entries::Entry;
use super::errors::damaged;
use super::{LogIndexes, Store};
use crate::file::{File, at};
use crate::files::{remove, with_suffix};
use crate::page::{Pages, Shape, set_shows_wal};
use crate::places::{FOLDER, MAIN, Places};
use crate::proto::{
    BackupPart, Change, Changes, FetchRequest, FetchResponse, MAX_FRAME_BYTES, State,
};
use crate::writer::Writer;

/// The first bytes of the stream.
const BACKUP_MAGIC: &[u8; 16] = b"Quorumlite pages";

/// A store that is being restored. Its files are in the data directory, and move to the
/// application's paths when the node opens them.
pub struct Restoration {
    store: Store,
}

impl Store {
    /// Writes the databases to `output`. `copy_catalog` must then copy the catalog at or after the
    /// log index that it is given, and return the index of its copy.
    ///
    /// # Errors
    /// The problem of any database, since older backups are deleted once this one exists; those of
    /// `output` and `copy_catalog`.
    pub fn export(
        &self,
        mut output: impl FnMut(&[u8]) -> Result<()>,
        copy_catalog: impl FnOnce(u64) -> Result<u64>,
    ) -> Result<u64> {
        let hold = self.synced.hold();
        output(BACKUP_MAGIC)?;
        let mut write = |part: BackupPart| output(&frame(&part));
        write(BackupPart { index: hold.index, ..BackupPart::default() })?;
        let mut newest = hold.index;
        for (name, _) in self.catalog() {
            newest = newest.max(self.export_pages(name, &mut write)?);
        }
        let last = copy_catalog(newest.max(self.applied()))?;
        for index in hold.index + 1..=last {
            let changes = self.entries.read(index)?;
            if !changes.is_empty() {
                write(BackupPart { index, changes, ..BackupPart::default() })?;
            }
        }
        // An empty part ends the stream.
        write(BackupPart::default())?;
        Ok(last)
    }

    /// Writes a snapshot of `database`, and returns the log index of its last commit.
    fn export_pages(
        &self,
        database: String,
        mut write: impl FnMut(BackupPart) -> Result<()>,
    ) -> Result<u64> {
        let mut request = FetchRequest { database, ..FetchRequest::default() };
        loop {
            let response = self.transfers.serve(&request, None)?;
            // The database was dropped before its snapshot began.
            let Some(state) = response.state else { return Ok(0) };
            request.snapshot = response.snapshot;
            request.first_page = response.next_page;
            let database = request.database.clone();
            write(BackupPart { database, pages: Some(response), ..BackupPart::default() })?;
            if request.first_page > state.page_count {
                return Ok(state.index);
            }
        }
    }
}

impl Restoration {
    /// Starts without databases at the log index `applied`, in the data directory `dir`.
    pub fn new(dir: &Path, applied: u64) -> Result<Restoration> {
        let folder = dir.join(FOLDER);
        let read_entry = Box::new(move |index| read_chunks(&folder, index));
        let log = LogIndexes { purged: applied, applied, logged: applied };
        let store = Store::open(Places::load(dir)?, Vec::new(), log, read_entry)?;
        store.undo.keep_no_copies()?;
        Ok(Restoration { store })
    }

    /// Restores the stream that [`Store::export`] has written, and leaves `input` at the first byte
    /// after it.
    ///
    /// # Errors
    /// `Corruption` if the stream is damaged; disk errors.
    pub fn import(dir: &Path, input: &mut impl Read) -> Result<Restoration> {
        let mut magic = [0; BACKUP_MAGIC.len()];
        input.read_exact(&mut magic).map_err(unreadable)?;
        if magic != *BACKUP_MAGIC {
            return Err(unreadable("its pages are in an unknown format"));
        }
        let restoration = Restoration::new(dir, read_part(input)?.index)?;
        loop {
            let part = read_part(input)?;
            if let Some(first) = part.pages {
                restoration.import_pages(&part.database, first, input)?;
            } else if part.index == 0 {
                return Ok(restoration);
            } else {
                restoration.apply(&[(part.index, part.changes)], part.index)?;
            }
        }
    }

    /// Creates the database `name` from the `first` response and those that follow it in `input`.
    fn import_pages(&self, name: &str, first: FetchResponse, input: &mut impl Read) -> Result<()> {
        let mut first = Some(first);
        self.store.transfers.fetch(name, 0, |_| match first.take() {
            Some(first) => Ok(first),
            None => Ok(read_part(input)?.pages.ok_or(crate::Error::Malformed)?),
        })?;
        self.store.replicas.sync_and_close(&self.store.catalog.database(name));
        Ok(())
    }

    /// Makes `file`, which is in WAL mode and in the data directory, the database `name` at the log
    /// index at which this has started. `had_wal` says whether the original file used WAL mode.
    ///
    /// # Errors
    /// Those of [`Writer::open`].
    pub fn adopt(&self, name: &str, file: &Path, had_wal: bool) -> Result<State> {
        let paths = self.store.places.paths(name);
        self.store.note_use();
        if !had_wal {
            let opened = File::open_existing(file, true)?;
            let mut header = [0; 100];
            opened.read(0, &mut header)?;
            set_shows_wal(&mut header, false);
            opened.write(0, &header)?;
        }
        files::sync(file).map_err(at(file))?;
        files::rename(file, &paths.database).map_err(at(file))?;
        let mut writer = Writer::open(&paths, None)?;
        let version = env::random::u64().map_err(io::Error::other).map_err(at(file))?.max(1);
        let Shape { page_size, page_count } = writer.shape();
        let checksum = writer.checksum();
        let index = self.store.applied();
        let state = State { id: version, version, checksum, index, page_size, page_count };
        writer.identify(state.position())?;
        writer.sync()?;
        writer.close()?;
        paths.sync_folders()?;
        Ok(state)
    }

    /// As [`Store::apply`].
    pub fn apply(&self, entries: &[Entry], last: u64) -> Result<()> {
        for (index, changes) in entries {
            if changes.iter().any(|change| change.is_chunk) {
                self.store.note_use();
                write_chunks(&self.folder(), *index, changes)?;
            }
        }
        self.store.apply(entries, last);
        for first in entries.iter().filter_map(|(_, changes)| changes.first()) {
            self.store.wals.limit(&first.database);
        }
        Ok(())
    }

    /// Makes the files durable, and deletes the chunks that they no longer need.
    pub fn sync(&self) -> Result<()> {
        self.remove_chunks(self.store.sync())
    }

    /// Closes the files, which are then all in the folder for databases.
    ///
    /// # Errors
    /// The problem of a database that has not reached its last commit.
    pub fn finish(self) -> Result<()> {
        self.store.close();
        self.remove_chunks(u64::MAX)?;
        let unplaced = self.store.places.unplaced_path(MAIN);
        let private = self.store.places.private_path(MAIN, "db");
        for suffix in ["-wal", ""] {
            let from = with_suffix(&unplaced, suffix);
            if from.exists() {
                files::rename(from, with_suffix(&private, suffix)).map_err(at(&private))?;
                files::sync_dir(&self.folder()).map_err(at(&private))?;
            }
        }
        match self.store.problems().pop() {
            Some((_, problem)) => Err(problem),
            None => Ok(()),
        }
    }

    fn remove_chunks(&self, upto: u64) -> Result<()> {
        let Ok(listing) = fs::read_dir(self.folder()) else { return Ok(()) };
        for path in listing.flatten().map(|entry| entry.path()) {
            if index_of_chunks(&path).is_some_and(|index| index <= upto) {
                remove(&path)?;
            }
        }
        Ok(())
    }

    fn folder(&self) -> PathBuf {
        self.store.places.dir().join(FOLDER)
    }
}

/// Where a restore keeps the entry `index` until its commit comes, since it has no log.
fn chunks_path(folder: &Path, index: u64) -> PathBuf {
    folder.join(format!("{index}.chunk"))
}

fn index_of_chunks(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_suffix(".chunk")?.parse().ok()
}

fn write_chunks(folder: &Path, index: u64, changes: &[Change]) -> Result<()> {
    let path = chunks_path(folder, index);
    let bytes = Changes { changes: changes.to_vec(), ..Changes::default() }.encode_to_vec();
    let mut file = fs::File::create(&path).map_err(at(&path))?;
    Ok(file.write_all(&bytes).map_err(at(&path))?)
}

fn read_chunks(folder: &Path, index: u64) -> Result<Vec<Change>> {
    let path = chunks_path(folder, index);
    let bytes = fs::read(&path).map_err(at(&path))?;
    Ok(Changes::decode(&bytes[..]).map_err(|_| crate::Error::Malformed)?.changes)
}

fn read_part(input: &mut impl Read) -> Result<BackupPart> {
    let mut length = [0; 4];
    input.read_exact(&mut length).map_err(unreadable)?;
    let mut bytes = vec![0; (u32::from_le_bytes(length) as usize).min(MAX_FRAME_BYTES)];
    input.read_exact(&mut bytes).map_err(unreadable)?;
    BackupPart::decode(&bytes[..]).map_err(unreadable)
}

fn unreadable(cause: impl std::fmt::Display) -> Error {
    damaged(&format!("the backup cannot be read: {cause}"))
}
