//! A large new database is written while its chunks arrive, and appears only with its commit.

use std::fs;
use std::path::PathBuf;

use quorumlite_pages::proto::{Change, State};
use quorumlite_pages::store::{Entry, LogIndexes, Store};
use quorumlite_pages::{ChangeEncoder, FOLDER, Pages, Places};
use tempfile::TempDir;

use crate::history::{History, Image};

const NAME: &str = "ann";
const PAGE_BYTES: usize = 4096;

/// A log that creates a database of several chunks. Its last entry is the commit.
struct Upload {
    dir: TempDir,
    entries: Vec<Entry>,
    image: Image,
}

impl Upload {
    fn new() -> Upload {
        let mut image = History::generate(1, PAGE_BYTES as u32, 3).image(3).clone();
        let added = (0..1200 * PAGE_BYTES).map(|offset| (offset % 251) as u8 + 1);
        image.bytes.extend(added);
        let shape = image.shape();
        image.bytes[28..32].copy_from_slice(&shape.page_count.to_be_bytes());

        let encoder = ChangeEncoder { database: NAME, base: State::default(), shape };
        let read = |number, page: &mut [u8]| Ok(image.read(number, page)?);
        let mut changes = Vec::new();
        let send = |chunk| {
            changes.push(chunk);
            Ok(())
        };
        let commit = encoder.encode(None, 1..=shape.page_count, read, send).unwrap();
        assert!(commit.chunks >= 3);
        changes.push(commit);
        let entries = (1..).zip(changes).map(|(index, change)| (index, vec![change])).collect();
        Upload { dir: tempfile::tempdir().unwrap(), entries, image }
    }

    /// Opens a store that has applied the first `applied` chunks before.
    fn open(&self, applied: usize) -> Store {
        let places = Places::load(self.dir.path()).unwrap();
        let entries = self.entries.clone();
        let read = move |index| Ok(entries[index as usize - 1].1.clone());
        let indexes = LogIndexes { purged: 0, applied: applied as u64, logged: applied as u64 };
        Store::open(places, Vec::new(), indexes, Box::new(read)).unwrap()
    }

    fn chunks(&self) -> usize {
        self.entries.len() - 1
    }

    fn apply(&self, store: &Store, range: std::ops::Range<usize>) {
        for entry in &self.entries[range] {
            store.apply(std::slice::from_ref(entry), entry.0);
        }
    }

    fn staged_file(&self) -> Option<PathBuf> {
        let files = fs::read_dir(self.dir.path().join(FOLDER)).ok()?;
        let mut paths = files.map(|file| file.unwrap().path());
        paths.find(|path| path.extension().is_some_and(|extension| extension == "staged"))
    }

    /// Applies the entries from `first` on, and checks the database.
    fn complete(&self, store: &Store, first: usize) {
        self.apply(store, first..self.entries.len());
        assert!(Image::of(&mut store.snapshot(NAME).unwrap().unwrap().0).unwrap() == self.image);
        assert_eq!(self.staged_file(), None);
    }
}

#[test]
fn the_pages_are_written_once_and_before_the_commit() {
    let upload = Upload::new();
    let store = upload.open(0);
    let path = store.places().paths(NAME).database;
    upload.apply(&store, 0..upload.chunks());
    let staged = fs::metadata(upload.staged_file().unwrap()).unwrap().len();
    assert!(staged > upload.image.bytes.len() as u64 / 2);
    assert!(store.staged_bytes(&upload.entries[upload.chunks()].1[0]) >= staged);
    assert!(!path.exists());

    upload.complete(&store, upload.chunks());
    assert!(fs::read(&path).unwrap() == upload.image.bytes);
    assert_eq!(fs::metadata(store.places().private_path(NAME, "db-wal")).unwrap().len(), 0);
    assert_eq!(store.kept().list(), []);
}

#[test]
fn a_crash_between_two_chunks_loses_none() {
    let upload = Upload::new();
    let store = upload.open(0);
    upload.apply(&store, 0..2);
    let staged = upload.staged_file().unwrap();
    drop(store);
    fs::write(&staged, "what a power cut has left").unwrap();

    let store = upload.open(2);
    assert!(!staged.exists());
    upload.complete(&store, 2);
}

#[test]
fn a_staged_file_that_was_deleted_is_written_again() {
    let upload = Upload::new();
    let store = upload.open(0);
    upload.apply(&store, 0..upload.chunks());
    fs::remove_file(upload.staged_file().unwrap()).unwrap();
    upload.complete(&store, upload.chunks());
}

#[test]
fn a_file_that_another_program_creates_meanwhile_is_set_aside() {
    let upload = Upload::new();
    let store = upload.open(0);
    upload.apply(&store, 0..upload.chunks());
    fs::write(store.places().paths(NAME).database, "other").unwrap();
    upload.complete(&store, upload.chunks());

    let (kept, _) = store.kept().list().pop().unwrap();
    assert_eq!(fs::read_to_string(kept).unwrap(), "other");
}

#[test]
fn another_upload_replaces_an_abandoned_one() {
    let abandoned = Upload::new();
    let mut upload = Upload::new();
    upload.entries.splice(0..0, abandoned.entries[..2].iter().cloned());
    for (index, entry) in (1..).zip(&mut upload.entries) {
        entry.0 = index;
    }
    upload.complete(&upload.open(0), 0);
}

#[test]
fn a_compressed_chunk_is_valid_only_after_it_is_decompressed() {
    let chunk = Upload::new().entries[0].1[0].clone();
    let mut stored = chunk.clone().compressed();
    assert!(stored.compressed_delta.len() < chunk.delta.len() / 2);
    assert!(!stored.fits(&State::default()));
    let mut truncated = Change { compressed_delta: vec![1, 2], ..stored.clone() };
    truncated.decompress().unwrap_err();

    stored.decompress().unwrap();
    assert!(stored == chunk);
    assert!(stored.fits(&State::default()));
}
