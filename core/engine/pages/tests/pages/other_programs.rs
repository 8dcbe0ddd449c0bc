//! Plain SQLite and other programs that use the same files.

use std::fs;

use quorumlite_pages::{Error, MAIN, Pages, Position, Reader, Writer};
use rusqlite::ErrorCode;

use crate::history::Replay;
use crate::history::{History, Image, connect, paths, rows};

const INSERT: &str = "INSERT INTO t(n, text) VALUES (1, 'from another program')";

#[test]
fn only_one_writer_has_the_database() {
    let history = History::generate(1, 512, 3);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let writer = history.create(&paths, 3);
    assert!(matches!(Writer::open(&paths, None), Err(Error::Locked)));
    let other = connect(&paths);
    for sql in [INSERT, "BEGIN IMMEDIATE", "VACUUM", "PRAGMA journal_mode = DELETE"] {
        let error = other.execute_batch(sql).unwrap_err();
        assert_eq!(error.sqlite_error_code(), Some(ErrorCode::DatabaseBusy), "{sql}");
    }
    let is_busy = |row: &rusqlite::Row| row.get::<_, bool>(0);
    assert!(other.query_row("PRAGMA wal_checkpoint", [], is_busy).unwrap());
    // The last connection to close would otherwise checkpoint, and delete the WAL.
    drop(other);
    assert!(fs::read(&paths.database).unwrap() == history.image(0).bytes);
    drop(writer);
    let other = connect(&paths);
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    // The first attempt must not release the other connection's locks by closing a descriptor.
    for _ in 0..2 {
        assert!(matches!(Writer::open(&paths, None), Err(Error::Locked)));
    }
}

#[cfg(target_os = "linux")]
#[test]
fn descriptors_are_reused_while_sqlite_has_the_file_open_and_closed_afterwards() {
    let history = History::generate(9, 512, 4);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let descriptors = || {
        let targets =
            fs::read_dir("/proc/self/fd").unwrap().flatten().map(|entry| entry.path().read_link());
        targets.flatten().filter(|target| target.starts_with(dir.path())).count()
    };
    let mut writer = history.create(&paths, 2);
    let other = connect(&paths);
    other.execute_batch("BEGIN; SELECT * FROM sqlite_master").unwrap();
    let counts = [0; 3].map(|_| Reader::open(&paths).map(drop).map(|()| descriptors()).unwrap());
    assert_eq!(counts, [counts[0]; 3]);
    history.advance(&mut writer, 4).unwrap();
    assert!(!writer.truncate_wal().unwrap(), "the snapshot has lost its lock");
    drop(other);
    assert!(writer.close().unwrap());
    assert_eq!(descriptors(), 0);
}

#[test]
fn sqlite_cannot_checkpoint_under_a_reader_whose_writer_has_died() {
    let history = History::generate(10, 512, 3);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let writer = history.create(&paths, 3);
    let mut reader = Reader::open(&paths).unwrap();
    drop(writer);
    connect(&paths).execute_batch("SELECT * FROM t; PRAGMA wal_checkpoint").unwrap();
    reader.begin().unwrap();
    history.check(&mut reader, 3);
}

#[test]
fn a_connection_to_an_empty_file_sees_the_database_that_is_created_there() {
    let history = History::generate(11, 512, 2);
    let dir = tempfile::tempdir().unwrap();
    let other = connect(&paths(dir.path()));
    assert_eq!(rows(&other), "");
    let _writer = history.create(&paths(dir.path()), 2);
    assert_eq!(rows(&other), history.rows(2));
}

#[test]
fn a_sync_fails_once_the_file_is_overwritten_but_not_if_it_is_only_touched() {
    let history = History::generate(12, 512, 4);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let mut writer = history.create(&paths, 4);
    assert!(writer.truncate_wal().unwrap());
    let overwrite = |index, seconds| {
        fs::write(&paths.database, &history.image(index).bytes).unwrap();
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
        fs::File::options().write(true).open(&paths.database).unwrap().set_modified(time).unwrap();
    };
    overwrite(4, 1);
    writer.sync().unwrap();
    overwrite(1, 2);
    assert!(matches!(writer.sync(), Err(Error::DamagedPage(_))));
}

#[test]
fn sqlite_reads_a_larger_file_that_was_copied_over_a_checkpointed_one() {
    let history = History::generate(2, 1024, 9);
    let dir = tempfile::tempdir().unwrap();
    let size = |index: &u64| history.image(*index).bytes.len();
    let small = (1..=9).min_by_key(size).unwrap();
    let large = (1..=9).max_by_key(size).unwrap();
    assert!(size(&small) < size(&large));
    let paths = paths(dir.path());
    let mut writer = history.create(&paths, small);
    assert!(writer.truncate_wal().unwrap());
    fs::write(&paths.database, &history.image(large).bytes).unwrap();
    assert_eq!(rows(&connect(&paths)), history.rows(large));
}

#[test]
fn a_rewound_wal_is_not_applied_to_a_file_that_was_copied_over_the_database() {
    let history = History::generate(2, 1024, 9);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let mut writer = history.create(&paths, 9);
    assert!(writer.wal_bytes() > 0 && writer.rewind_wal().unwrap());
    fs::write(&paths.database, &history.image(2).bytes).unwrap();
    drop(writer);
    let mut writer = Writer::open(&paths, None).unwrap();
    assert!(writer.identify(history.position(2)).unwrap());
}

#[test]
fn sqlite_recovers_the_wal_and_its_checkpoint_is_no_change() {
    let history = History::generate(2, 1024, 9);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    drop(history.create(&paths, 8));
    assert_eq!(rows(&connect(&paths)), history.rows(8));
    assert!(fs::read(&paths.database).unwrap() == history.image(8).bytes);
    let mut writer = Writer::open(&paths, None).unwrap();
    assert_eq!(writer.position(), Some(history.position(8)));
    history.advance(&mut writer, 9).unwrap();
    let mut reader = Reader::open(&paths).unwrap();
    reader.begin().unwrap();
    history.check(&mut reader, 9);
}

#[test]
fn a_write_while_the_database_was_closed_is_noticed_and_kept() {
    for (is_sealed, stays_open) in [(false, false), (false, true), (true, false), (true, true)] {
        let history = History::generate(3, 512, 6);
        let dir = tempfile::tempdir().unwrap();
        let paths = paths(dir.path());
        let writer = history.create(&paths, 4);
        let mut reader = stays_open.then(|| Reader::open(&paths).unwrap());
        if is_sealed {
            assert!(writer.close().unwrap())
        } else {
            drop(writer)
        };
        let other = connect(&paths);
        other.execute_batch(INSERT).unwrap();
        let changed = rows(&other);
        drop(other);
        if let Some(it) = &mut reader {
            assert!(matches!(it.begin(), Err(Error::NotOpen)));
        }
        let mut writer = Writer::open(&paths, Some(history.position(4))).unwrap();
        writer.apply(&history.commits(5..=6)).unwrap();
        assert_eq!(writer.position(), None);
        assert!(!writer.close().unwrap());
        assert_eq!(rows(&connect(&paths)), changed);
    }
}

#[test]
fn an_older_copy_is_not_taken_for_the_synced_state() {
    let history = History::generate(4, 512, 4);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    assert!(history.create(&paths, 4).close().unwrap());
    fs::write(&paths.database, &history.image(2).bytes).unwrap();
    assert_eq!(Writer::open(&paths, Some(history.position(4))).unwrap().position(), None);
}

#[test]
fn a_database_with_frames_of_sqlite_is_adopted_where_it_is() {
    let history = History::generate(5, 4096, 3);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let other = connect(&paths);
    let large = "CREATE TABLE t(n, text); INSERT INTO t VALUES (1, printf('%.*c', 50000, 'x'))";
    other.execute_batch(large).unwrap();
    assert!(matches!(Writer::open(&paths, None), Err(Error::NotWal)));
    assert!(matches!(Writer::create(&paths, 4096), Err(Error::Io(..))));
    other
        .execute_batch(
            "PRAGMA journal_mode = WAL; UPDATE t SET n = 2, text = 'y'; VACUUM; PRAGMA \
                        wal_checkpoint",
        )
        .unwrap();
    let mut writer = Writer::open(&paths, None).unwrap();
    assert!(writer.position().is_none() && writer.wal_bytes() > 0);
    let adopted = Position { index: 1, version: 1, checksum: writer.checksum() };
    assert!(writer.identify(adopted).unwrap());
    let mut reader = Reader::open(&paths).unwrap();
    assert_eq!(reader.begin().unwrap(), adopted);
    assert_eq!(Image::of(&mut reader).unwrap().checksum(), adopted.checksum);
    assert_eq!(rows(&other), "12y1");
    // A connection that stays open follows an installed state too.
    history.image(3).install(&mut writer, &[], history.position(3));
    assert_eq!(rows(&other), history.rows(3));
}

#[test]
fn other_files_are_refused_and_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    for content in ["", "not a database", "SQLite format 3\0\0\x03\x02\x02"] {
        fs::write(&paths.database, content).unwrap();
        assert!(matches!(Writer::open(&paths, None), Err(Error::NotADatabase)));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}

#[test]
fn a_new_database_does_not_inherit_the_wal_of_a_deleted_one() {
    let history = History::generate(6, 512, 3);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    drop(history.create(&paths, 3));
    fs::remove_file(&paths.database).unwrap();
    history.create(&paths, 0);
}

#[cfg(unix)]
#[test]
fn a_sync_fails_once_a_file_is_deleted_or_replaced() {
    for (name, is_replaced) in
        [("app.db", false), ("app.db", true), ("app.db-wal", false), ("app.db-shm", true)]
    {
        let history = History::generate(7, 512, 3);
        let dir = tempfile::tempdir().unwrap();
        let mut writer = history.create(&paths(dir.path()), 3);
        fs::remove_file(dir.path().join(name)).unwrap();
        if is_replaced {
            fs::write(dir.path().join(name), &history.image(3).bytes).unwrap();
        }
        assert!(writer.sync().is_err() && writer.checkpoint().is_err());
    }
}

#[cfg(unix)]
#[test]
fn new_files_get_the_permissions_of_the_database() {
    use std::os::unix::fs::PermissionsExt;

    let history = History::generate(8, 512, 1);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    fs::write(&paths.database, &history.image(1).bytes).unwrap();
    fs::set_permissions(&paths.database, fs::Permissions::from_mode(0o660)).unwrap();
    let _writer = Writer::open(&paths, None).unwrap();
    let mode = |entry: fs::DirEntry| entry.metadata().unwrap().permissions().mode() & 0o777;
    let modes: Vec<_> = fs::read_dir(dir.path()).unwrap().flatten().map(mode).collect();
    assert_eq!(modes, [0o660; 4]);
}

#[test]
#[cfg(unix)]
fn closing_a_store_keeps_the_synced_commits_of_a_wal_that_was_removed() {
    let (store, _dir) = crate::transfers::open();
    let paths = store.places().paths(MAIN);
    crate::transfers::write(&store, 1);
    assert_eq!(store.sync(), store.applied(), "the log may now be purged");
    fs::remove_file(paths.database.with_extension("db-wal")).unwrap();
    crate::transfers::write(&store, 2);
    store.close();
    assert_eq!(Writer::open(&paths, None).unwrap().checksum(), store.state(MAIN).checksum);
}

#[test]
#[cfg(unix)]
fn a_file_whose_wal_was_removed_is_completed_and_an_older_snapshot_rejects_its_new_pages() {
    let (store, _dir) = crate::transfers::open();
    let path = store.places().paths(MAIN).database;
    assert!(store.wals().checkpoint(MAIN, true).unwrap());
    crate::transfers::write(&store, 1);
    let (mut snapshot, state) = store.snapshot(MAIN).unwrap().unwrap();
    crate::transfers::fill(&store, 300..301, 9);
    fs::remove_file(path.with_extension("db-wal")).unwrap();
    store.inspect(MAIN).unwrap();
    let mut page = vec![0; state.page_size as usize];
    assert!(matches!(snapshot.read(300, &mut page), Err(Error::DamagedPage(300))));
    store.close();
    let writer = Writer::open(&store.places().paths(MAIN), None).unwrap();
    assert_eq!(writer.checksum(), store.state(MAIN).checksum);
}
