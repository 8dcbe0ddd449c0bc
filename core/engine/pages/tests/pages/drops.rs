//! What a power cut has left of a dropped database is not taken for a new one.

use quorumlite_pages::proto::State;
use quorumlite_pages::store::{Found, LogIndexes, Store};
use quorumlite_pages::{ChangeEncoder, FOLDER, Places, Shape, Writer};
use tempfile::TempDir;

const NAME: &str = "ann";

/// A store that has created the file of [`NAME`], and has lost its first commit.
fn open_after_power_cut() -> (Store, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::load(dir.path()).unwrap();
    std::fs::create_dir(dir.path().join(FOLDER)).unwrap();
    Writer::create(&places.paths(NAME), 4096).unwrap();
    let store =
        Store::open(places, Vec::new(), LogIndexes::default(), Box::new(|_| Ok(Vec::new())));
    (store.unwrap(), dir)
}

fn assert_absent(store: &Store) {
    let found = store.inspect(NAME).unwrap();
    assert!(matches!(&found, Found::Ready(opened) if opened.id == 0), "{found:?}");
    assert_eq!(store.kept().list(), []);
}

fn apply_creation_and_drop(store: &Store) {
    let shape = Shape { page_size: 4096, page_count: 2 };
    let encoder = ChangeEncoder { database: NAME, base: State::default(), shape };
    let creation = encoder.encode(None, [], |_, _| Ok(()), |_| Ok(())).unwrap();
    let drop = ChangeEncoder::drop(NAME, creation.result()).unwrap();
    store.apply(&[(1, vec![creation]), (2, vec![drop])], 2);
}

#[test]
fn the_creation_and_the_drop_are_replayed_together() {
    let (store, _dir) = open_after_power_cut();
    apply_creation_and_drop(&store);
    assert_absent(&store);
}

#[test]
fn a_replayed_drop_leaves_the_file_that_the_application_has_put_there_since() {
    let (store, _dir) = open_after_power_cut();
    let paths = store.places().paths(NAME);
    std::fs::remove_file(&paths.checksums).unwrap();
    let application = rusqlite::Connection::open(&paths.database).unwrap();
    application.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE t(a)").unwrap();
    drop(application);

    apply_creation_and_drop(&store);
    assert!(matches!(store.inspect(NAME), Ok(Found::New)));
    assert_eq!(store.kept().list(), []);
}

#[test]
fn a_snapshot_skips_the_creation_and_the_drop() {
    let (store, _dir) = open_after_power_cut();
    store.reset(Vec::new(), 2);
    assert!(matches!(store.inspect(NAME), Ok(Found::New)));
    store.repair().drop_leftover(NAME).unwrap();
    assert_absent(&store);
}
