//! VACUUM, conditional loads, `secure_delete` and the bound on the WAL.

use quorumlite_base::cancel::Cancel;

use super::state_support::*;
use crate::state::dedup::Limits;
use crate::{
    Command, CommandResult, Database, Entry, EntryKind, Key, LoadAction, LoadStep,
    MAINTENANCE_FEATURE_VERSION, check_copy,
};

pub(super) const ENABLE: EntryKind = EntryKind::FeatureVersion(MAINTENANCE_FEATURE_VERSION);

pub(super) fn vacuum(load: u64) -> EntryKind {
    EntryKind::Load(LoadStep { load, act: LoadAction::Vacuum })
}

fn next(r: &mut Replica, kind: EntryKind) -> CommandResult {
    let position = at(r.writer.applied().index() + 1);
    r.apply(Entry { position, kind }).pop().unwrap_or(Ok(Vec::new()))
}

/// A replica with the table `t`, and the stored result of a keyed write.
fn replica() -> Replica {
    let mut r = Replica::new();
    next(&mut r, ENABLE).unwrap();
    let sql = ["CREATE TABLE t(v)", "INSERT INTO t(rowid, v) VALUES (7, 'SECRET') RETURNING v"];
    let key = Some(Key { name: [1; 16], request: [2; 16] });
    r.apply(entry(2, vec![Command { key, ..command(1, 1, 0, &sql) }])).remove(0).unwrap();
    r
}

#[test]
fn maintenance_needs_its_feature_version() {
    let mut r = Replica::new();
    assert_eq!(code(&next(&mut r, vacuum(1))), "CONFIG_FEATURE");
    assert_eq!(code(&r.execute(&["PRAGMA main.incremental_vacuum"])), "FORBIDDEN_PRAGMA");
}

#[test]
fn vacuum_keeps_the_state_runs_once_and_can_be_voided() {
    let mut r = replica();
    r.execute(&["PRAGMA quorumlite_dqs_ddl = ON"]).unwrap();
    r.execute(&["CREATE TABLE q(a CHECK (a <> \"x\"), b AS (a || 1))"]).unwrap();
    let before = r.state();
    next(&mut r, vacuum(1)).unwrap();
    let mut r = r.reopen();
    let after = r.state();
    assert_eq!(after.content.0, before.content.0);
    assert_eq!((after.keys, after.kept), (before.keys, before.kept));
    assert_ne!(after.applied.data_version, before.applied.data_version);

    next(&mut r, vacuum(1)).unwrap();
    // The watchdog learns of a decision before the writer does.
    let index = r.db.applied_index() + 1;
    r.db.watchdog().observe(at(index + 1), Some(index));
    assert_eq!(code(&next(&mut r, vacuum(2))), "COMMAND_VOIDED");
    next(&mut r, EntryKind::Void { index, lacked_space: false }).unwrap();
    assert_eq!(r.db.data_version(), after.applied.data_version);
    // Other nodes can only send commands.
    assert_eq!(code(&r.execute(&["\u{feff}/* x */ vacuum INTO 'x'"])), "SQLITE_ERROR");
}

#[test]
fn a_load_with_a_base_needs_that_version_and_keeps_the_keys() {
    let mut r = replica();
    let (path, stale) = (r.dir.path().join("copy"), r.db.data_version());
    r.db.copy_to(&path, &Cancel::new()).unwrap();
    let file = std::fs::read(path).unwrap();
    let install = |r: &mut Replica, load: u64, base: Option<u64>| {
        let bytes = lz4_flex::block::compress_prepend_size(&file).into();
        let act = LoadAction::Store { number: 0, crc: crc32c::crc32c(&file), bytes };
        next(r, EntryKind::Load(LoadStep { load, act })).unwrap();
        next(
            r,
            EntryKind::Load(LoadStep {
                load,
                act: LoadAction::Install { chunks: 1, base, fence: None },
            }),
        )
    };
    r.execute(&["DELETE FROM t"]).unwrap();
    assert_eq!((code(&install(&mut r, 1, Some(stale))), r.count("t")), ("CONFLICT", 0));
    let base = Some(r.db.data_version());
    install(&mut r, 2, base).unwrap();
    assert_eq!((r.count("t"), r.state().keys.len()), (1, 2));
    next(&mut r, vacuum(3)).unwrap();
    install(&mut r, 2, base).expect("a retry is still recognized");
    install(&mut r, 4, None).unwrap();
    assert!(r.state().keys.is_empty());
}

#[test]
fn secure_delete_keeps_deleted_text_out_of_backups_and_bases() {
    let mut r = replica();
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 600) \
        REPLACE INTO t(rowid, v) SELECT random() % 200, \
        replace(hex(zeroblob(iif(i % 25, i % 40, 900))), '00', iif(i % 2, 'SECRET', 'public')) FROM n";
    r.execute(&["CREATE INDEX by_v ON t(v)", fill, "DELETE FROM t WHERE rowid < 0"]).unwrap();
    // While this image exists, a backup also copies the WAL.
    let _image = r.db.image().unwrap();
    r.execute(&["PRAGMA secure_delete = ON", "DELETE FROM t WHERE v GLOB 'S*'"]).unwrap();
    let (dir, cancel) = (tempfile::tempdir().unwrap(), Cancel::new());
    let (plain, base) = (dir.path().join("plain"), Database::prepare_path(dir.path()).unwrap());
    r.db.copy_to(&plain, &cancel).unwrap();
    r.db.copy_replica_to(&base, &cancel).unwrap();
    for path in [plain, base] {
        let bytes = std::fs::read(&path).unwrap();
        let has = |text: &[u8]| memchr::memmem::find(&bytes, text).is_some();
        assert!(has(b"public") && !has(b"SECRET"), "{path:?}");
        check_copy(&path, &cancel).unwrap();
    }
    let (restored, original) = (Replica::open(dir, Limits::default()).state(), r.state());
    assert_eq!((restored.content, restored.applied), (original.content, original.applied));
}

#[test]
fn skipping_a_backlog_ends_a_batch_without_a_failure() {
    let mut r = replica();
    let batch = [3, 4].map(|i| entry(i, vec![command(2, i, 0, &["INSERT INTO t VALUES (1)"])]));
    r.db.health().update(|condition| condition.skips_backlog = true);
    r.writer.apply(batch.to_vec()).unwrap_err();
    r.db.health().update(|condition| condition.skips_backlog = false);
    r.writer.apply(batch.to_vec()).unwrap();
    assert_eq!(r.count("t"), 3);
}

mod slow {
    #[test]
    fn the_writer_bounds_the_wal_without_background_checkpoints() {
        let mut r = super::replica();
        for _ in 0..24 {
            r.execute(&["INSERT INTO t VALUES (zeroblob(4000000))"]).unwrap();
            assert!(r.db.wal_bytes() < 37 << 20, "{}", r.db.wal_bytes());
        }
    }
}
