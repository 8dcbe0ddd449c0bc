//! Writes all databases of a store to one stream, and builds a store from such a stream.
//!
//! The databases are read one after the other while commits continue. The log entries of that time
//! follow them in the stream, so that a restore reaches one log index for all.

use crate::files::with_suffix;
use crate::page::{Pages, Shape, set_shows_wal};
use crate::places::MAIN;
use crate::proto::State;
use crate::writer::Writer;
use quorumlite_base::env;
use quorumlite_base::host::files;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use prost::Message;
use quorumlite_base::error::{Error, Result};

use super::{Entry, Store, damaged};
use crate::file::at;
use crate::files::remove;
use crate::places::{FOLDER, Places};
use crate::proto::{BackupPart, Changes, FetchRequest, MAX_FRAME_BYTES, frame};

/// The first bytes of the stream.
pub const BACKUP_MAGIC: &[u8; 16] = b"Quorumlite pages";

/// A store that is being restored into the data directory, where its databases have no places yet.
pub struct Restoration(Store);

/// Keeps the log from being purged.
struct Hold<'a>(&'a Store, u64);

impl Store {
    /// Writes the databases to `output`. `copy_catalog` must then copy the catalog at or after the log
    /// index that it is given, and return the index of its copy.
    ///
    /// # Errors
    /// The problem of any database, since older backups are deleted once this one exists; those of
    /// `output` and `copy_catalog`.
    pub fn export(
        &self,
        mut output: impl FnMut(&[u8]) -> Result<()>,
        copy_catalog: impl FnOnce(u64) -> Result<u64>,
    ) -> Result<u64> {
        let hold = Hold(self, self.synced_index());
        self.holds.lock().push(hold.1);
        output(BACKUP_MAGIC)?;
        let mut write = |part: BackupPart| output(&frame(&part));
        write(BackupPart { index: hold.1, ..BackupPart::default() })?;
        let mut newest = hold.1;
        for (database, _) in self.catalog() {
            let mut request = FetchRequest { database, ..FetchRequest::default() };
            // A database that was dropped meanwhile has no state.
            while let response = self.serve(&request, None)?
                && let Some(state) = response.state
            {
                request.snapshot = response.snapshot;
                request.first_page = response.next_page;
                let database = request.database.clone();
                let pages = Some(response);
                write(BackupPart { database, pages, ..BackupPart::default() })?;
                newest = newest.max(state.index);
                if request.first_page > state.page_count {
                    break;
                }
            }
        }
        let last = copy_catalog(newest.max(self.applied()))?;
        for index in hold.1 + 1..=last {
            let changes = (self.read_entry)(index)?;
            if !changes.is_empty() {
                write(BackupPart { index, changes, ..BackupPart::default() })?;
            }
        }
        write(BackupPart::default()).map(|()| last)
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        let mut holds = self.0.holds.lock();
        holds.iter().position(|index| *index == self.1).map(|own| holds.swap_remove(own));
    }
}

impl Restoration {
    /// Starts without databases at the log index `applied`, in the data directory `dir`.
    pub fn new(dir: &Path, applied: u64) -> Result<Restoration> {
        let folder = dir.join(FOLDER);
        let read_chunk = move |index| {
            let path = chunk_path(&folder, index);
            let changes = Changes::decode(&fs::read(&path).map_err(at(&path))?[..]);
            Ok(changes.map_err(|_| crate::Error::Malformed)?.changes)
        };
        let places = Places::load(dir)?;
        let range = (applied, applied, applied);
        let store = Store::open(places, Vec::new(), range, Box::new(read_chunk))?;
        Ok(Restoration(Store { keeps_copies: false, ..store }))
    }

    /// Starts with what [`Store::export`] has written. `input` is then just after that.
    ///
    /// # Errors
    /// `Corruption` if the stream is damaged; disk errors.
    pub fn import(dir: &Path, input: &mut impl Read) -> Result<Restoration> {
        let unreadable = |error: io::Error| damaged(&format!("the backup cannot be read: {error}"));
        input.read_exact(&mut [0; BACKUP_MAGIC.len()]).map_err(unreadable)?;
        let mut next = || read_part(input).map_err(unreadable);
        let restoration = Restoration::new(dir, next()?.index)?;
        loop {
            match next()? {
                BackupPart { database, pages: mut first @ Some(_), .. } => {
                    restoration.0.fetch(&database, 0, |_| {
                        let pages = first
                            .take()
                            .map_or_else(|| next().map(|it| it.pages), |it| Ok(Some(it)));
                        pages?.ok_or_else(|| crate::Error::Malformed.into())
                    })?;
                    restoration.0.close_file(&database);
                }
                BackupPart { index: 0, .. } => return Ok(restoration),
                BackupPart { index, changes, .. } => {
                    restoration.apply(&[(index, changes)], index)?
                }
            }
        }
    }

    /// Makes `file`, which is in WAL mode and in the data directory, the database `name` at the log index
    /// at which this has started. `had_wal` is its own choice of journal mode.
    ///
    /// # Errors
    /// Those of [`Writer::open`].
    pub fn adopt(&self, name: &str, file: &Path, had_wal: bool) -> Result<State> {
        let store = &self.0;
        let paths = self.0.places.paths(name);
        store.note_use();
        if !had_wal {
            let mut header = [0; 100];
            let opened = crate::file::File::open_existing(file, true)?;
            opened.read(0, &mut header)?;
            set_shows_wal(&mut header, false);
            opened.write(0, &header)?;
        }
        files::sync(file).and_then(|()| files::rename(file, &paths.database)).map_err(at(file))?;
        let mut writer = Writer::open(&paths, None)?;
        let version = env::random::u64().map_err(io::Error::other).map_err(at(file))?.max(1);
        let Shape { page_size, page_count } = writer.shape();
        let checksum = writer.checksum();
        let state =
            State { id: version, version, checksum, index: store.applied(), page_size, page_count };
        writer.identify(state.position())?;
        writer.sync()?;
        writer.close()?;
        Ok(paths.sync_folders().map(|()| state)?)
    }

    /// As [`Store::apply`].
    pub fn apply(&self, entries: &[Entry], last: u64) -> Result<()> {
        let store = &self.0;
        for (index, changes) in entries.iter().filter(|(_, it)| it.iter().any(|it| it.is_chunk)) {
            store.note_use();
            let path = chunk_path(&self.folder(), *index);
            let changes = changes.clone();
            let bytes = Changes { changes, ..Changes::default() }.encode_to_vec();
            fs::File::create(&path)
                .and_then(|mut file| file.write_all(&bytes))
                .map_err(at(&path))?;
        }
        store.apply(entries, last);
        for it in entries.iter().filter_map(|(_, it)| it.first()) {
            store.limit_wal(&it.database);
        }
        Ok(())
    }

    /// Makes the files durable, and deletes the chunks that they no longer need.
    pub fn sync(&self) -> Result<()> {
        self.remove_chunks(self.0.sync())
    }

    /// Closes the files, which are then all in the folder for databases.
    ///
    /// # Errors
    /// The problem of a database that has not reached its last commit.
    pub fn finish(self) -> Result<()> {
        self.0.close();
        self.remove_chunks(u64::MAX)?;
        let from = self.0.places.unplaced_path(MAIN);
        let to = self.0.places.private_path(MAIN, "db");
        for suffix in ["-wal", ""].into_iter().filter(|it| with_suffix(&from, it).exists()) {
            files::rename(with_suffix(&from, suffix), with_suffix(&to, suffix)).map_err(at(&to))?;
            files::sync_dir(&self.folder()).map_err(at(&to))?;
        }
        self.0.problems().pop().map_or(Ok::<_, Error>(()), |(_, error)| Err(error))
    }

    fn remove_chunks(&self, upto: u64) -> Result<()> {
        for path in fs::read_dir(self.folder()).into_iter().flatten().flatten().map(|it| it.path())
        {
            let index =
                path.file_name().and_then(|it| it.to_str()?.strip_suffix(".chunk")?.parse().ok());
            if index.is_some_and(|index: u64| index <= upto) {
                remove(&path)?;
            }
        }
        Ok(())
    }

    fn folder(&self) -> PathBuf {
        self.0.places.dir().join(FOLDER)
    }
}

/// Where a restore keeps the entry `index` until its commit comes, since it has no log.
fn chunk_path(folder: &Path, index: u64) -> PathBuf {
    folder.join(format!("{index}.chunk"))
}

fn read_part(input: &mut impl Read) -> io::Result<BackupPart> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let mut bytes = vec![0; (u32::from_le_bytes(length) as usize).min(MAX_FRAME_BYTES)];
    input.read_exact(&mut bytes)?;
    BackupPart::decode(&bytes[..]).map_err(io::Error::other)
}
