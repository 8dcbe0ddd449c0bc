//! Damage in the main file or the WAL is found before it is used or copied.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::host::system::FileExt;
use rusqlite::Connection;
use tempfile::TempDir;

use super::state_support::*;
use crate::vfs::paths::Files;
use crate::{Database, check_database};

/// The needle is in the last overflow page, which SQLite itself cannot check.
const INSERT: &str = "INSERT INTO t(rowid, v) VALUES (7, hex(zeroblob(9000)) || 'needle')";
const READ: &str = "SELECT substr(v, -6) FROM t";

fn replica(is_checkpointed: bool) -> (Replica, Files) {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(v)", INSERT]).unwrap();
    assert!(!is_checkpointed || r.db.checkpoint_truncate(Duration::from_secs(5)).unwrap());
    let files = r.db.shared.files.clone();
    (r, files)
}

fn close(r: Replica) -> TempDir {
    r.dir
}

fn needle(path: &Path) -> u64 {
    memchr::memmem::rfind(&fs::read(path).unwrap(), b"needle").unwrap() as u64
}

fn overwrite(path: &Path, at: u64, bytes: &[u8]) {
    fs::File::options().write(true).open(path).unwrap().write_all_at(bytes, at).unwrap();
}

fn assert_quarantined(r: &Replica, found: Result<()>) {
    let error = found.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Corruption, "SQLITE_IOERR_DATA"));
    assert!(r.db.health().get().damage.is_some() && r.db.failure().is_none());
}

fn assert_sound(r: &Replica) {
    assert!(r.db.has_checksums());
    r.db.verify_pages(&Cancel::new()).unwrap();
    assert_eq!(r.query(&format!("{READ} WHERE rowid = 7")), [["needle".into()]]);
}

#[test]
fn reads_images_and_scans_find_a_flip_in_either_file() {
    let uses: [fn(&Replica) -> Result<()>; 3] = [
        |r| r.try_query(READ).map(drop),
        |r| r.db.image()?.read(1, usize::MAX).map(drop),
        |r| r.db.verify_pages(&Cancel::new()),
    ];
    for (in_main, reopens) in [(true, false), (false, false), (false, true)] {
        for find in uses {
            let (r, files) = replica(in_main);
            let r = if reopens { r.reopen() } else { r };
            let path = if in_main { &files.main } else { &files.wal };
            overwrite(path, needle(path), b"o");
            assert_quarantined(&r, find(&r));
        }
    }
}

#[test]
fn a_zeroed_page_is_not_a_command_result() {
    let (r, files) = replica(true);
    overwrite(&files.main, needle(&files.main) / 4096 * 4096, &[0; 4096]);
    let mut r = r.reopen();
    let update = command(9, 1, 0, &["UPDATE t SET v = substr(v, -6)"]);
    let applied = r.writer.apply(vec![entry(2, vec![update])]);
    assert_quarantined(&r, applied.map(drop));
    assert_eq!(r.db.applied_index(), 1);
}

#[test]
fn a_truncated_file_is_damage_even_if_the_wal_gives_its_size() {
    let (mut r, files) = replica(true);
    r.execute(&["CREATE TABLE u(v)"]).unwrap();
    let dir = close(r);
    let length = needle(&files.main) / 4096 * 4096;
    fs::File::options().write(true).open(&files.main).unwrap().set_len(length).unwrap();
    assert_eq!(Database::open(dir.path()).err().unwrap().code(), "CORRUPTION_DATABASE");
}

#[test]
fn a_flip_in_the_header_or_marker_does_not_disable_checksums() {
    for at in [16, 20, 4087] {
        let (r, files) = replica(true);
        let dir = close(r);
        overwrite(&files.main, at, &[fs::read(&files.main).unwrap()[at as usize] ^ 2]);
        assert_eq!(Database::open(dir.path()).err().unwrap().code(), "SQLITE_IOERR_DATA");
        assert_eq!(check_database(dir.path()).problems[0].kind(), ErrorKind::Corruption);
    }
}

#[test]
fn a_torn_page_that_the_wal_covers_is_not_damage() {
    let (r, files) = replica(false);
    let dir = close(r);
    overwrite(&files.main, 0, &[0xa5; 4096]);
    let r = Replica::open(dir, Default::default());
    assert_sound(&r);
    r.db.image().unwrap().read(0, usize::MAX).unwrap();
}

#[test]
fn recovery_may_drop_only_frames_that_were_not_synced() {
    for is_synced in [false, true] {
        let (r, files) = replica(false);
        if is_synced {
            r.db.checkpoint().unwrap();
        }
        let dir = close(r);
        overwrite(&files.wal, needle(&files.wal), b"o");
        assert_eq!(check_database(dir.path()).problems.is_empty(), !is_synced);
        let error = Database::open(dir.path()).err();
        assert_eq!(error.as_ref().map(|e| e.code()), is_synced.then_some("CORRUPTION_DATABASE"));
    }
}

#[test]
fn a_copy_with_a_damaged_wal_fails() {
    let (mut r, files) = replica(true);
    let _older = r.db.image().unwrap();
    r.execute(&["INSERT INTO t VALUES ('needle')"]).unwrap();
    overwrite(&files.wal, needle(&files.wal), b"o");
    assert_quarantined(&r, r.db.copy_to(&r.dir.path().join("copy"), &Cancel::new()).map(drop));
}

#[test]
fn an_import_ignores_stale_checksums_and_gets_new_ones() {
    let ((r, _), dir) = (replica(true), tempfile::tempdir().unwrap());
    let copy = r.dir.path().join("copy");
    r.db.copy_to(&copy, &Cancel::new()).unwrap();
    // This exceeds SQLite's cache, so page 1 is not written first.
    let grow = "INSERT INTO t VALUES (zeroblob(3000000))";
    Connection::open(&copy).unwrap().execute_batch(grow).unwrap();
    Database::adopt(dir.path(), &copy, None).unwrap();
    assert_sound(&Replica::open(dir, Default::default()));
}

#[test]
fn a_copy_from_memory_has_checksums() {
    let folder = quorumlite_base::host::memory_folder::MemoryFolder::new().unwrap();
    let (db, mut writer) = Database::open(folder.path()).unwrap();
    writer.apply(vec![entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(v)", INSERT])])]).unwrap();
    let dir = tempfile::tempdir().unwrap();
    db.copy_replica_to(&Database::prepare_path(dir.path()).unwrap(), &Cancel::new()).unwrap();
    assert_sound(&Replica::open(dir, Default::default()));
}
