//! A store that can read its log again restores files from it, and saves complete copies.

use std::fs;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use quorumlite_pages::proto::{Change, State};
use quorumlite_pages::store::{Difference, Entry, LogIndexes, Store};
use quorumlite_pages::{ChangeEncoder, Pages, Paths, Places, Writer};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;

use crate::history::{History, Image};

const NAME: &str = "app.db";
/// Where a checksum file records the boot and the volume in which its database was last used.
const ORIGIN: Range<usize> = 768..792;

/// The log of one database, in a folder that is a place.
struct Log {
    dir: TempDir,
    entries: Arc<Mutex<Vec<Entry>>>,
    image: Image,
    state: State,
}

impl Log {
    /// The first entry creates the database.
    fn new() -> Log {
        let mut image = History::generate(1, 512, 20).image(20).clone();
        let shape = image.shape();
        let encoder = ChangeEncoder { database: NAME, base: State::default(), shape };
        let read = |number, page: &mut [u8]| Ok(image.read(number, page)?);
        let creation = encoder.encode(None, 1..=shape.page_count, read, |_| panic!()).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut log = Log { dir, entries: Arc::default(), image, state: State::default() };
        log.append(creation);
        log
    }

    fn append(&mut self, change: Change) {
        self.state = State { index: self.state.index + 1, ..change.result() };
        self.entries.lock().unwrap().push((self.state.index, vec![change]));
    }

    /// A commit that changes one byte in each of these pages.
    fn change(&mut self, pages: &[u32]) -> Change {
        let mut old = self.image.clone();
        for number in pages {
            let byte = &mut self.image.bytes[*number as usize * 512 - 1];
            *byte = byte.wrapping_add(1);
        }
        let encoder = ChangeEncoder { database: NAME, base: self.state, shape: old.shape() };
        let read = |number, page: &mut [u8]| Ok(self.image.read(number, page)?);
        encoder.encode(Some(&mut old), pages.iter().copied(), read, |_| panic!()).unwrap()
    }

    /// Replaces the database with another one, whose pages have `page_size`.
    fn load(&mut self, page_size: u32) {
        let mut image = History::generate(1, page_size, 5).image(5).clone();
        let shape = image.shape();
        let encoder = ChangeEncoder { database: NAME, base: self.state, shape };
        let read = |number, page: &mut [u8]| Ok(image.read(number, page)?);
        self.append(encoder.encode(None, 1..=shape.page_count, read, |_| panic!()).unwrap());
        self.image = image;
    }

    fn commit(&mut self, pages: &[u32]) {
        let change = self.change(pages);
        self.append(change);
    }

    /// Opens a store whose catalog has `state`.
    fn open(&self, state: State) -> Store {
        self.open_with_log(state, state.index)
    }

    /// Opens a store whose catalog has `state`, and whose log has the entries up to `logged`.
    fn open_with_log(&self, state: State, logged: u64) -> Store {
        let places = Places::parse(&[self.dir.path().to_owned()]).unwrap();
        fs::create_dir_all(places.dir()).unwrap();
        let entries = self.entries.clone();
        let read = move |index| Ok(entries.lock().unwrap()[index as usize - 1].1.clone());
        let indexes = LogIndexes { purged: 0, applied: state.index, logged };
        Store::open(places, vec![(NAME.to_owned(), state)], indexes, Box::new(read)).unwrap()
    }

    /// Gives the database's file another inode, as a copy of the whole folder does.
    fn copy_folder(&self) {
        let path = self.dir.path().join(NAME);
        let copy = self.dir.path().join("copy");
        fs::copy(&path, &copy).unwrap();
        fs::rename(&copy, &path).unwrap();
    }

    fn apply(&self, store: &Store) {
        let entries = self.entries.lock().unwrap().clone();
        store.apply(&entries, self.state.index);
    }
}

#[test]
fn the_log_completes_a_partly_checkpointed_file_that_has_lost_its_wal() {
    let mut log = Log::new();
    let store = log.open(State::default());
    log.apply(&store);
    assert!(store.wals().checkpoint(NAME, true).unwrap());
    log.commit(&[2, 3]);
    log.apply(&store);
    let snapshot = store.snapshot(NAME).unwrap();
    log.commit(&[3]);
    log.apply(&store);
    // The file gets page 2 of the first commit, but not page 3.
    assert!(!store.wals().checkpoint(NAME, false).unwrap());
    assert_eq!(store.sync(), log.state.index);
    drop((snapshot, store));
    check_restored_without_wal(&log);
}

#[test]
fn the_log_completes_a_file_that_has_lost_its_wal_before_the_first_checkpoint() {
    let mut log = Log::new();
    let store = log.open(State::default());
    log.commit(&[2, 3]);
    log.apply(&store);
    assert_eq!(store.sync(), log.state.index);
    drop(store);
    assert_eq!(fs::metadata(log.dir.path().join(NAME)).unwrap().len(), 512);
    check_restored_without_wal(&log);
}

#[test]
fn a_copy_of_the_file_from_before_its_first_checkpoint_does_not_replace_the_database() {
    let mut log = Log::new();
    let store = log.open(State::default());
    log.commit(&[2, 3]);
    log.apply(&store);
    drop(store);
    log.copy_folder();
    check_restored_without_wal(&log);
}

#[test]
fn a_copy_of_the_file_after_a_partial_first_checkpoint_does_not_replace_the_database() {
    let mut log = Log::new();
    let store = log.open(State::default());
    log.apply(&store);
    let snapshot = store.snapshot(NAME).unwrap();
    log.commit(&[1]);
    log.apply(&store);
    // The file gets every page but the first.
    assert!(!store.wals().checkpoint(NAME, false).unwrap());
    drop((snapshot, store));
    assert!(fs::metadata(log.dir.path().join(NAME)).unwrap().len() > 512);
    log.copy_folder();
    fs::remove_file(log.dir.path().join("app.db-wal")).unwrap();

    let store = log.open(log.state);
    store.inspect(NAME).unwrap_err();
    assert_eq!(store.watcher().examine(NAME).unwrap().difference, Difference::Damaged);
}

#[test]
fn a_copy_of_an_adopted_file_from_before_its_first_checkpoint_does_not_replace_the_database() {
    let mut log = Log::new();
    let path = log.dir.path().join(NAME);
    fs::write(&path, &log.image.bytes).unwrap();
    let store = log.open(State::default());
    // As for a file with a rollback journal, a second commit changes the first page at once.
    log.commit(&[1]);
    log.apply(&store);
    assert_eq!(store.sync(), log.state.index);
    drop(store);
    log.copy_folder();
    check_restored_without_wal(&log);
}

#[test]
fn a_file_with_another_page_size_records_its_volume_again() {
    let mut log = Log::new();
    let store = log.open(State::default());
    log.apply(&store);
    let origin = || fs::read(store.places().paths(NAME).checksums).unwrap()[ORIGIN].to_vec();
    let before = origin();
    assert_ne!(before, [0; 24]);

    log.load(1024);
    log.apply(&store);
    assert_eq!(origin(), before);
}

#[test]
fn a_new_file_that_is_missing_after_a_power_cut_was_not_deleted() {
    for (is_same_boot, expected) in [(true, Difference::Deleted), (false, Difference::Damaged)] {
        let log = Log::new();
        let store = log.open(State::default());
        log.apply(&store);
        let paths = store.places().paths(NAME);
        // The files as a crash leaves them, before any sync.
        let mut checksums = fs::read(&paths.checksums).unwrap();
        drop(store);
        _ = fs::remove_file(paths.checksums.with_file_name("synced"));
        if !is_same_boot {
            checksums[ORIGIN].fill(0);
        }
        fs::write(&paths.checksums, checksums).unwrap();
        fs::remove_file(&paths.database).unwrap();

        let store = log.open(log.state);
        store.inspect(NAME).unwrap_err();
        let finding = store.watcher().examine(NAME).unwrap();
        assert_eq!(finding.difference, expected);
        assert!(store.repair().restore(NAME, finding.file).unwrap());
        assert!(Image::of(&mut store.snapshot(NAME).unwrap().unwrap().0).unwrap() == log.image);
    }
}

#[test]
fn the_wal_of_a_deleted_file_is_not_applied_to_a_restored_one() {
    let mut log = Log::new();
    let restored = log.state;
    let image = log.image.clone();
    let store = log.open(State::default());
    log.commit(&[2, 3]);
    log.apply(&store);
    let paths = store.places().paths(NAME);
    let in_data_directory = store.places().private_path(NAME, "db");
    drop(store);
    // The user deletes the file, but not its WAL, and restores the first version.
    assert!(fs::metadata(log.dir.path().join("app.db-wal")).unwrap().len() > 0);
    fs::remove_file(&paths.database).unwrap();
    fs::remove_file(&paths.checksums).unwrap();
    fs::write(in_data_directory, &image.bytes).unwrap();

    let store = log.open(restored);
    assert!(Image::of(&mut store.snapshot(NAME).unwrap().unwrap().0).unwrap() == image);
}

#[test]
fn an_interrupted_move_out_of_the_data_directory_keeps_the_commits_in_the_wal() {
    // What a move to another volume has copied, in this order, before it removes the source.
    for copied in [&[][..], &["app.db-wal"], &["app.db-wal", "app.db"]] {
        let mut log = Log::new();
        let store = log.open(State::default());
        log.commit(&[2, 3]);
        log.apply(&store);
        assert_eq!(store.sync(), log.state.index);
        let source = store.places().private_path(NAME, "db");
        let source_wal = store.places().private_path(NAME, "db-wal");
        drop(store);
        for (name, path) in [("app.db", &source), ("app.db-wal", &source_wal)] {
            let in_place = log.dir.path().join(name);
            fs::rename(&in_place, path).unwrap();
            if copied.contains(&name) {
                fs::copy(path, &in_place).unwrap();
            }
        }

        let store = log.open(log.state);
        let moved = Image::of(&mut store.snapshot(NAME).unwrap().unwrap().0).unwrap();
        assert!(moved == log.image, "after copying {copied:?}");
        assert!(!source.exists());
        assert!(!source_wal.exists());
    }
}

#[test]
fn the_log_does_not_rebuild_a_file_on_the_empty_mount_point_of_its_volume() {
    for was_mount_point in [false, true] {
        let mut log = Log::new();
        let store = log.open(State::default());
        log.apply(&store);
        let paths = store.places().paths(NAME);
        let mut checksums = fs::read(&paths.checksums).unwrap();
        drop(store);
        // The machine restarts with a load in its log that it has not applied, and without the file.
        log.load(512);
        _ = fs::remove_file(paths.checksums.with_file_name("synced"));
        checksums[ORIGIN].copy_from_slice(&origin_in_earlier_boot(was_mount_point));
        fs::write(&paths.checksums, checksums).unwrap();
        fs::remove_file(&paths.database).unwrap();

        let store = log.open_with_log(State::default(), log.state.index);
        log.apply(&store);
        assert_eq!(paths.database.exists(), !was_mount_point);
    }
}

/// The record at [`ORIGIN`], for a file whose folder was a mount point or an ordinary folder.
fn origin_in_earlier_boot(was_mount_point: bool) -> Vec<u8> {
    let boot = 1u64;
    let mount_level = u64::from(was_mount_point);
    let mut record = [boot.to_le_bytes(), mount_level.to_le_bytes()].concat();
    record.extend(xxh3_64(&record).to_le_bytes());
    record
}

fn check_restored_without_wal(log: &Log) {
    fs::remove_file(log.dir.path().join("app.db-wal")).unwrap();

    let store = log.open(log.state);
    store.inspect(NAME).unwrap_err();
    let finding = store.watcher().examine(NAME).unwrap();
    assert_eq!(finding.difference, Difference::Damaged);
    assert!(store.repair().restore(NAME, finding.file).unwrap());
    assert!(Image::of(&mut store.snapshot(NAME).unwrap().unwrap().0).unwrap() == log.image);
    assert_eq!(store.kept().list(), []);
}

#[test]
fn a_copy_has_the_commits_that_are_applied_together_with_the_drop_or_the_load() {
    for is_drop in [true, false] {
        let mut log = Log::new();
        log.commit(&[2]);
        let last_version = log.image.clone();
        let discard = if is_drop {
            ChangeEncoder::drop(NAME, log.state).unwrap()
        } else {
            Change { is_replacement: true, ..log.change(&[3]) }
        };
        log.append(discard);
        let store = log.open(State::default());
        log.apply(&store);

        let database = store.undo().last_copy_of(NAME).unwrap();
        let paths = Paths { database, checksums: log.dir.path().join("sums"), obstacle: None };
        assert!(Image::of(&mut Writer::open(&paths, None).unwrap()).unwrap() == last_version);
        assert_eq!(log.dir.path().join(NAME).exists(), !is_drop);
    }
}

#[test]
fn a_decision_about_one_file_does_not_affect_the_next() {
    let log = Log::new();
    let store = log.open(State::default());
    log.apply(&store);
    let path = log.dir.path().join(NAME);
    let replace = |text| {
        fs::write(log.dir.path().join("new"), text).unwrap();
        fs::rename(log.dir.path().join("new"), &path).unwrap();
    };
    replace("first");
    store.inspect(NAME).unwrap_err();
    let examined = store.watcher().examine(NAME).unwrap().file;
    replace("second");

    assert!(store.repair().restore(NAME, examined).unwrap_err().retryable());
    assert!(
        store.adoption().adopt(NAME, examined, |_| panic!(), |_| panic!()).unwrap_err().retryable()
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "second");
}

#[test]
fn a_file_that_was_overwritten_just_before_another_machine_drops_it_is_set_aside() {
    let mut log = Log::new();
    let store = log.open(State::default());
    log.apply(&store);
    fs::write(log.dir.path().join(NAME), "other").unwrap();
    log.append(ChangeEncoder::drop(NAME, log.state).unwrap());
    log.apply(&store);

    let (kept, _) = store.kept().list().pop().unwrap();
    assert_eq!(fs::read_to_string(kept).unwrap(), "other");
}
