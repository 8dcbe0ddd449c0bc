//! Flipped bits in the database file, the WAL and the checksums.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::Path;

use fastrand::Rng;
use quorumlite_pages::{DeltaEncoder, Error, Pages, Reader, Writer};

use crate::history::Replay;
use crate::history::{History, Image, connect, paths, rows};

/// Flips a bit as a disk would, without changing the modification time.
fn flip(path: &Path, bit: impl FnOnce(u64) -> u64) {
    let mut file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    let before = file.metadata().unwrap();
    let bit = bit(before.len() * 8);
    file.seek(SeekFrom::Start(bit / 8)).and_then(|_| file.read_exact(&mut byte)).unwrap();
    byte[0] ^= 1 << (bit % 8);
    file.seek(SeekFrom::Start(bit / 8)).and_then(|_| file.write_all(&byte)).unwrap();
    file.set_modified(before.modified().unwrap()).unwrap();
}

#[test]
fn opening_does_not_read_the_database_and_a_damaged_page_reaches_no_delta() {
    let history = History::generate(1, 512, 5);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    assert!(history.create(&paths, 5).close().unwrap());
    flip(&paths.database, |_| 600 * 8);
    let mut writer = Writer::open(&paths, None).unwrap();
    assert_eq!(writer.position(), Some(history.position(5)));
    let mut reader = Reader::open(&paths).unwrap();
    reader.begin().unwrap();
    let mut encoder = DeltaEncoder::new(&mut reader, writer.shape().page_count).unwrap();
    assert!(matches!(encoder.add(2, &[1; 512]), Err(Error::DamagedPage(2))));
    assert_eq!(writer.find_damage().unwrap(), [2]);
}

#[test]
fn a_scan_finds_a_flipped_bit_in_any_page() {
    let history = History::generate(2, 512, 30);
    let index = (1..=30).max_by_key(|index| history.image(*index).bytes.len()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let mut writer = history.create(&paths, index);
    assert!(writer.truncate_wal().unwrap());
    assert!(writer.shape().page_count > 12, "the scan is too short to read ahead");
    let mut reader = Reader::open(&paths).unwrap();
    for number in 1..=writer.shape().page_count {
        let last_bit = u64::from(number) * 512 * 8 - 1;
        flip(&paths.database, |_| last_bit);
        reader.begin().unwrap();
        let scan = Image::of(&mut reader);
        assert!(matches!(scan, Err(Error::DamagedPage(found)) if found == number));
        assert!(!reader.read_if_unchanged(number, &mut [0; 512]));
        flip(&paths.database, |_| last_bit);
    }
}

#[test]
fn a_reader_that_knew_the_old_checksum_notices_a_lost_write() {
    let history = History::generate(2, 512, 12);
    let mut pairs = history.image(6).pages().zip(history.image(12).pages());
    let ((number, old), _) = pairs.find(|(old, new)| old != new).unwrap();
    for merge in [Writer::checkpoint, Writer::truncate_wal] {
        let dir = tempfile::tempdir().unwrap();
        let paths = paths(dir.path());
        let mut writer = history.create(&paths, 6);
        assert!(writer.truncate_wal().unwrap());
        let mut reader = Reader::open(&paths).unwrap();
        reader.begin().unwrap();
        history.check(&mut reader, 6);
        reader.end().unwrap();

        history.advance(&mut writer, 12).unwrap();
        assert!(merge(&mut writer).unwrap());
        let mut file = File::options().write(true).open(&paths.database).unwrap();
        file.seek(SeekFrom::Start(u64::from(number - 1) * 512)).unwrap();
        file.write_all(old).unwrap();
        reader.begin().unwrap();
        assert!(matches!(reader.read(number, &mut [0; 512]), Err(Error::DamagedPage(_))));
    }
}

#[test]
fn a_half_written_index_header_does_not_stop_readers() {
    // The offsets of the two copies' frame counts.
    for offset in [16, 64] {
        let history = History::generate(3, 512, 3);
        let dir = tempfile::tempdir().unwrap();
        let _writer = history.create(&paths(dir.path()), 3);
        let mut reader = Reader::open(&paths(dir.path())).unwrap();
        flip(&dir.path().join("app.db-shm"), |_| offset * 8);
        assert_eq!(reader.begin().unwrap(), history.position(3));
    }
}

#[test]
fn a_wal_that_has_lost_frames_is_not_recovered_under_a_snapshot() {
    let history = History::generate(4, 512, 6);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let writer = history.create(&paths, 6);
    let mut reader = Reader::open(&paths).unwrap();
    reader.begin().unwrap();
    drop(writer);
    flip(&dir.path().join("app.db-wal"), |bits| bits / 2);
    assert!(matches!(Writer::open(&paths, None), Err(Error::Locked)));
    reader.end().unwrap();
    let mut writer = Writer::open(&paths, None).unwrap();
    writer.apply(&history.commits(0..=6)).unwrap();
    reader.begin().unwrap();
    history.check(&mut reader, 6);
}

/// Flips one bit, while the database is open or closed. No read may return wrong data, and a repair
/// must restore everything. Returns whether the flip was noticed.
fn survive_flip(history: &History, seed: u64) -> bool {
    let mut random = Rng::with_seed(seed);
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let last = random.u64(4..12);
    let mut writer = history.create(&paths, last - 2);
    writer.truncate_wal().unwrap();
    history.advance(&mut writer, last).unwrap();
    let mut open = random.bool().then_some(writer);
    let name = random.choice(["app.db", "app.db-wal", "app.checksums"]).unwrap();
    flip(&dir.path().join(name), |bits| random.u64(..bits));
    let synced = Some(history.position(last));
    let mut writer = match open.take().map_or_else(|| Writer::open(&paths, synced), Ok) {
        Ok(writer) => writer,
        Err(Error::NotADatabase | Error::NotWal) => return true,
        Err(error) => panic!("seed {seed}: {error}"),
    };
    let mut reader = Reader::open(&paths).unwrap();
    let read = reader.begin().and_then(|_| Image::of(&mut reader));
    match &read {
        Ok(image) => assert!(image == history.image(last), "seed {seed} reads wrong data"),
        Err(error) => assert!(matches!(error, Error::DamagedPage(_) | Error::NotOpen), "{error}"),
    }
    reader.end().unwrap();
    let damaged = writer.find_damage().unwrap();
    history.image(last).install(&mut writer, &damaged, history.position(last));
    writer.sync().unwrap();
    drop(writer);
    assert_eq!(Writer::open(&paths, synced).unwrap().position(), synced, "seed {seed}");
    reader.begin().unwrap();
    history.check(&mut reader, last);
    assert_eq!(rows(&connect(&paths)), history.rows(last));
    read.is_err()
}

fn survive_flips(count: u64) {
    let history = History::generate(2, 512, 12);
    let noticed = (0..count).filter(|seed| survive_flip(&history, *seed)).count() as u64;
    // The others hit pages or frames that later ones have replaced, or unused bytes.
    assert!(noticed > count / 4, "only {noticed} flips were noticed");
}

#[test]
fn a_hundred_flipped_bits_cause_no_wrong_read_and_are_repaired() {
    survive_flips(100);
}

#[test]
#[ignore = "slow"]
fn two_thousand_flipped_bits_cause_no_wrong_read_and_are_repaired() {
    survive_flips(2000);
}
