//! A power cut after every disk operation, and an error in every one.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use fastrand::Rng;
use quorumlite_pages::{Error, Pages, Paths, Position, Reader, Result, Writer};
use quorumlite_sim_disk::calls::{Fault, Watch};
use quorumlite_sim_disk::model::{Disk, Loss, Mark, Op, Random};

use crate::history::Replay;
use crate::history::{History, Image, connect, rows};

const COMMITS: u64 = 16;

/// The checksums are in another folder, as they are in a node.
fn paths(root: &Path) -> Paths {
    Paths {
        database: root.join("app/app.db"),
        checksums: root.join("node/checksums"),
        obstacle: None,
    }
}

fn new_root() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for name in &["app", "node"] {
        fs::create_dir(root.path().join(name)).unwrap();
    }
    root
}

/// A caller of this crate. It keeps only the log after the last synced commit.
struct Node<'a> {
    history: &'a History,
    paths: Paths,
    synced: Option<Position>,
}

impl Node<'_> {
    /// Opens or creates the database, and applies the log up to `index`.
    fn recover(&self, index: u64) -> Result<Writer> {
        let create = || Writer::create(&self.paths, self.history.image(0).page_size);
        let mut writer = match self.synced.is_none().then(create) {
            Some(Err(Error::Io(_, error))) if error.kind() == ErrorKind::AlreadyExists => {
                Writer::open(&self.paths, None)?
            }
            Some(created) => created?,
            None => Writer::open(&self.paths, self.synced)?,
        };
        let first = self.synced.map_or(0, |synced| synced.index + 1);
        writer.apply(&self.history.commits(first..=index))?;
        assert_eq!(
            writer.position(),
            Some(self.history.position(index)),
            "synced: {:?}",
            self.synced
        );
        Ok(writer)
    }

    /// Applies the log from `submitted` on, with syncs, checkpoints, snapshots and restarts.
    fn work(&mut self, watch: &Watch, seed: u64, submitted: &mut u64) -> Result<()> {
        let mut random = Rng::with_seed(seed);
        let mut writer = self.recover(*submitted)?;
        let mut reader = Reader::open(&self.paths)?;
        while *submitted < COMMITS {
            let first = *submitted + 1;
            *submitted = COMMITS.min(first + random.u64(..2));
            watch.mark(Mark::Submitted(*submitted as i64));
            writer.apply(&self.history.commits(first..=*submitted))?;
            match random.u8(..3) {
                0 => _ = reader.begin()?,
                _ => reader.end()?,
            }
            match random.u8(..8) {
                0 => {}
                1..4 => _ = writer.checkpoint()?,
                4 => _ = writer.truncate_wal()?,
                5 => {
                    drop(writer);
                    writer = self.recover(*submitted)?;
                }
                _ => {
                    writer.sync()?;
                    self.synced = writer.position();
                    watch.mark(Mark::Acknowledged(*submitted as i64));
                }
            }
        }
        drop(reader);
        writer.close()?;
        watch.mark(Mark::Acknowledged(COMMITS as i64));
        Ok(())
    }
}

/// The copy after a power cut has a new inode and time, which always causes a full scan. On a real
/// disk, the metadata may equal that in the checksum file's stamp although the content does not.
fn keep_stamp_valid(paths: &Paths) {
    let (Ok(database), Ok(mut bytes)) = (paths.database.metadata(), fs::read(&paths.checksums))
    else {
        return;
    };
    if bytes.len() >= 40 && bytes[..16] == *[1, database.len()].map(u64::to_le_bytes).as_flattened()
    {
        let time = database.mtime() * 1_000_000_000 + database.mtime_nsec();
        bytes[16..32]
            .copy_from_slice([time as u64, database.ino()].map(u64::to_le_bytes).as_flattened());
        let hash = xxhash_rust::xxh3::xxh3_64(&bytes[..32]);
        bytes[32..40].copy_from_slice(&hash.to_le_bytes());
        fs::write(&paths.checksums, bytes).unwrap();
    }
}

/// Cuts the power after each of `ops` from `first` on, and recovers.
fn cut_power(history: &History, mut disk: Disk, ops: &[Op], first: usize, random: &mut Random) {
    let mut synced = None;
    let mut submitted = 0;
    for (step, op) in ops.iter().enumerate() {
        disk.perform(op);
        match op {
            Op::Mark(Mark::Submitted(index)) => submitted = *index as u64,
            Op::Mark(Mark::Acknowledged(index)) => synced = Some(history.position(*index as u64)),
            _ => {}
        }
        for loss in
            [Loss::All, Loss::LastWriteTorn, Loss::Random].into_iter().filter(|_| step >= first)
        {
            let root = tempfile::tempdir().unwrap();
            disk.after_power_cut(loss, random, root.path());
            let node = Node { history, paths: paths(root.path()), synced };
            if random.below(2) == 0 {
                keep_stamp_valid(&node.paths);
            }
            // Somebody may look at the file before the node starts again.
            if random.below(4) == 0 && submitted > 0 {
                let found = rows(&connect(&node.paths));
                let mut possible = synced.map_or(0, |synced| synced.index)..=submitted;
                assert!(
                    possible.any(|index| history.rows(index) == found),
                    "step {step}, {loss:?}"
                );
            }
            let _writer = node.recover(submitted).unwrap_or_else(|e| panic!("step {step}: {e}"));
            let mut reader = Reader::open(&node.paths).unwrap();
            reader.begin().unwrap();
            history.check(&mut reader, submitted);
        }
    }
}

fn cut_power_everywhere(seed: u64) {
    let history = History::generate(seed, 512, COMMITS as usize);
    let root = new_root();
    let watch = Watch::new(root.path());
    let mut node = Node { history: &history, paths: paths(root.path()), synced: None };
    node.work(&watch, seed, &mut 0).unwrap();
    let (disk, ops) = watch.recorded();
    cut_power(&history, disk, &ops, 0, &mut Random(seed));
}

/// Lets the call or sync with each number fail. The node then starts again and finishes its work.
fn fail_everywhere(seed: u64, fault: fn(usize) -> Fault) {
    let history = History::generate(seed, 512, COMMITS as usize);
    for number in 1.. {
        let root = new_root();
        let watch = Watch::failing(root.path(), Some(fault(number)));
        let mut node = Node { history: &history, paths: paths(root.path()), synced: None };
        let mut submitted = 0;
        match node.work(&watch, seed, &mut submitted) {
            Ok(()) if watch.injected() == 0 => return assert!(number > 10),
            result => assert!(
                matches!(result, Err(Error::Io(..) | Error::FolderSync(..))),
                "{number}: {result:?}"
            ),
        }
        watch.arm(Fault::Io(usize::MAX));
        node.work(&watch, seed + 1, &mut submitted).unwrap();
        let (disk, ops) = watch.recorded();
        // What a failed sync has lost is missed only after a later sync and a power cut.
        let failed = ops.iter().position(|op| matches!(op, Op::FailedSync(_)));
        let is_synced = |op: &Op| matches!(op, Op::Mark(Mark::Acknowledged(_)));
        let end =
            failed.and_then(|failed| Some(failed + ops[failed..].iter().position(is_synced)?));
        if let Some(end) = end {
            cut_power(&history, disk, &ops[..=end], end, &mut Random(seed));
        }
        assert!(fs::read(&node.paths.database).unwrap() == history.image(COMMITS).bytes);
    }
}

#[test]
fn a_power_cut_at_any_step_loses_no_synced_commit() {
    cut_power_everywhere(1);
}

#[test]
fn an_error_in_any_call_is_reported_and_loses_nothing() {
    fail_everywhere(2, Fault::Io);
}

#[test]
fn a_failed_sync_is_reported_and_loses_nothing() {
    fail_everywhere(3, Fault::Sync);
}

/// Random losses almost never have the patterns that need these syncs.
#[test]
fn the_wal_starts_again_only_after_syncs_of_all_files_and_of_its_new_header() {
    let history = History::generate(6, 512, 3);
    let root = new_root();
    let watch = Watch::new(root.path());
    let mut writer = history.create(&paths(root.path()), 1);
    writer.sync().unwrap();
    watch.arm(Fault::Io(usize::MAX));
    writer.sync().unwrap();
    assert_eq!(watch.counts().1, 0, "the WAL has not changed");
    history.advance(&mut writer, 2).unwrap();
    watch.arm(Fault::Io(usize::MAX));
    assert!(writer.checkpoint().unwrap());
    assert_eq!(watch.counts().1, 3, "the WAL, the database and the checksums");
    let before = watch.recorded().1.len();
    history.advance(&mut writer, 3).unwrap();
    let ops = &watch.recorded().1[before..];
    let is_header = |op: &Op| matches!(op, Op::Write(_, 0, bytes) if bytes.len() == 32);
    let header = ops.iter().rposition(is_header).expect("the WAL starts again");
    assert!(matches!(ops[header..], [Op::Write(wal, ..), Op::Sync(synced), ..] if wal == synced));
}

#[test]
fn a_writer_refuses_all_work_after_a_failed_sync() {
    let history = History::generate(4, 512, 3);
    let root = new_root();
    let watch = Watch::new(root.path());
    let mut writer = history.create(&paths(root.path()), 2);
    watch.arm(Fault::Sync(1));
    assert!(writer.sync().is_err() && writer.sync().is_err() && writer.checkpoint().is_err());
    assert!(history.advance(&mut writer, 3).is_err());
}

#[test]
fn a_transaction_with_a_failed_write_cannot_commit() {
    let history = History::generate(7, 4096, 1);
    let root = new_root();
    let watch = Watch::new(root.path());
    let mut writer = history.create(&paths(root.path()), 1);
    let mut new = history.image(1).clone();
    new.bytes.resize(600 * 4096, 1);
    let mut transaction = writer.begin().unwrap();
    transaction.resize(new.shape()).unwrap();
    watch.arm(Fault::Space(1));
    for (number, page) in new.pages() {
        if transaction.put(number, page).is_err() {
            watch.free_space();
            transaction.put(number, page).unwrap();
        }
    }
    let position = Position { index: 2, version: 2, checksum: new.checksum() };
    assert!(matches!(transaction.commit(position), Err(Error::Io(..))));
}

#[test]
fn the_same_writer_continues_after_a_full_disk() {
    let history = History::generate(5, 512, 8);
    for number in 1.. {
        let root = new_root();
        let watch = Watch::new(root.path());
        let mut writer = history.create(&paths(root.path()), 0);
        let mut reader = Reader::open(&paths(root.path())).unwrap();
        watch.arm(Fault::Space(number));
        let mut work = || {
            [3, 8].into_iter().try_for_each(|index| {
                history.advance(&mut writer, index)?;
                writer.truncate_wal().map(drop)
            })
        };
        if work().is_ok() {
            return assert!(number > 10);
        }
        let index = reader.begin().unwrap().index;
        history.check(&mut reader, index);
        reader.end().unwrap();
        watch.free_space();
        work().unwrap();
        assert!(Image::of(&mut writer).unwrap() == *history.image(8));
    }
}

#[test]
#[ignore = "slow"]
fn power_cuts_and_errors_lose_nothing_in_more_histories() {
    for seed in 10..20 {
        cut_power_everywhere(seed);
        fail_everywhere(seed, Fault::Sync);
    }
}
