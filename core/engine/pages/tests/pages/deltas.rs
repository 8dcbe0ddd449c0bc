//! Encoding, checking and applying deltas.

use fastrand::Rng;
use quorumlite_pages::{
    Delta, DeltaEncoder, Error, Pages, Position, Reader, Shape, Writer, page_checksum,
};

use crate::history::Commit;
use crate::history::Replay;
use crate::history::{History, Image, connect, paths, rows};

#[test]
fn the_checksum_of_a_new_database_never_changes() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(
        Writer::create(&paths(dir.path()), 4096).unwrap().checksum(),
        15_055_352_485_017_662_045
    );
}

#[test]
fn a_delta_holds_only_the_changed_bytes() {
    let mut old = Image { page_size: 65_536, bytes: vec![1; 2 << 16] };
    let mut new = old.clone();
    new.bytes[23] = 2;
    new.bytes[1 << 16..].fill(3);
    new.bytes.extend(vec![0; 1 << 16]);
    let (delta, checksum) = old.delta_to(&new);
    let ranges = Delta::parse(&delta).unwrap().ranges();
    let ranges: Vec<_> = ranges.map(|(page, offset, bytes)| (page, offset, bytes.len())).collect();
    assert_eq!(ranges, [(1, 23, 1), (2, 0, 65_536)]);
    assert_eq!(checksum, new.checksum());
}

#[test]
fn the_checksum_depends_on_the_place_of_each_page() {
    let image = |fills: &[u8]| Image {
        page_size: 512,
        bytes: fills.iter().flat_map(|fill| [*fill; 512]).collect(),
    };
    let checksums =
        [&[1, 2][..], &[2, 1], &[1, 2, 0], &[1, 0, 2]].map(|pages| image(pages).checksum());
    assert_eq!(std::collections::BTreeSet::from(checksums).len(), 4);
}

#[test]
fn pages_that_grow_back_start_as_zeros() {
    for is_one_transaction in [false, true] {
        let history = History::generate(1, 512, 12);
        let dir = tempfile::tempdir().unwrap();
        let mut writer = history.create(&paths(dir.path()), 12);
        assert!(writer.checkpoint().unwrap());
        let mut full = history.image(12).clone();
        let mut short = history.image(12).clone();
        short.bytes.truncate(512);
        let mut grown = short.clone();
        grown.bytes.resize(full.bytes.len(), 0);
        *grown.bytes.last_mut().unwrap() = 1;
        let deltas = [(13, full.delta_to(&short)), (14, short.delta_to(&grown))];
        let commits = deltas.each_ref().map(|(index, (delta, checksum))| Commit {
            delta: Delta::parse(delta).unwrap(),
            position: Position { index: *index, version: 0, checksum: *checksum },
        });
        let batches = commits.chunks(if is_one_transaction { 2 } else { 1 });
        for batch in batches {
            writer.apply(batch).unwrap();
        }
        assert!(writer.close().unwrap());
        assert!(std::fs::read(paths(dir.path()).database).unwrap() == grown.bytes);
    }
}

#[test]
fn a_wrong_delta_is_refused_and_changes_nothing() {
    let history = History::generate(2, 512, 8);
    let dir = tempfile::tempdir().unwrap();
    let mut writer = history.create(&paths(dir.path()), 7);
    let (good, _) = history.image(7).clone().delta_to(history.image(8));
    let mut random = Rng::with_seed(2);
    for _ in 0..2000 {
        let mut bytes = good.clone();
        if random.bool() {
            bytes[random.usize(..good.len().min(64))] ^= 1 << random.u8(..8);
        } else {
            bytes.truncate(random.usize(..good.len()))
        }
        let Ok(delta) = Delta::parse(&bytes) else { continue };
        let error = writer.apply(&[Commit { delta, position: history.position(8) }]).unwrap_err();
        assert!(matches!(error, Error::ChecksumMismatch | Error::Malformed), "{error}");
    }
    drop(writer);
    assert_eq!(rows(&connect(&paths(dir.path()))), history.rows(7));
}

#[test]
fn no_commit_can_leave_wal_mode() {
    let history = History::generate(4, 512, 1);
    let dir = tempfile::tempdir().unwrap();
    let mut writer = history.create(&paths(dir.path()), 0);
    let mut page = history.image(0).bytes.clone();
    page[18] = 1;
    assert!(matches!(
        DeltaEncoder::new(&mut writer, 1).unwrap().add(1, &page),
        Err(Error::Malformed)
    ));
    assert!(matches!(writer.begin().unwrap().put(1, &page), Err(Error::Malformed)));
    let delta = [[512, 1, 1, 18].map(u32::to_le_bytes).as_flattened(), &[1]].concat();
    assert!(matches!(Delta::parse(&delta), Err(Error::Malformed)));
}

#[test]
fn a_large_transaction_is_applied_in_chunks_and_appears_at_once() {
    let history = History::generate(3, 512, 3);
    let dir = tempfile::tempdir().unwrap();
    let mut writer = history.create(&paths(dir.path()), 3);
    let mut reader = Reader::open(&paths(dir.path())).unwrap();
    // Several regions of the WAL's index, and more than a transaction keeps in memory.
    let mut new = history.image(3).clone();
    let mut random = Rng::with_seed(3);
    new.bytes.extend(std::iter::repeat_with(|| random.u8(..)).take(9000 * 512));
    reader.begin().unwrap();
    let mut encoder = DeltaEncoder::new(&mut reader, new.shape().page_count).unwrap();
    let mut chunks = Vec::new();
    for (number, page) in new.pages() {
        encoder.add(number, page).unwrap();
        chunks.extend(encoder.take_chunk(1 << 20));
    }
    let (last, checksum) = encoder.finish();
    // The first chunk comes again, and so changes pages that have left memory.
    chunks.extend([last, chunks[0].clone()]);
    for commits in [false, true] {
        let mut transaction = writer.begin().unwrap();
        for chunk in &chunks {
            transaction.apply(Delta::parse(chunk).unwrap()).unwrap();
        }
        assert_eq!(reader.begin().unwrap(), history.position(3));
        if commits {
            transaction.commit(Position { index: 4, version: 4, checksum }).unwrap();
        }
    }
    history.check(&mut reader, 3);
    reader.begin().unwrap();
    assert!(Image::of(&mut reader).unwrap() == new);
    let count = "SELECT count(*) FROM t";
    connect(&paths(dir.path())).query_row(count, [], |_| Ok(())).unwrap();
}

#[test]
#[ignore = "slow"]
fn a_database_grows_across_the_page_of_sqlites_locks() {
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let mut writer = Writer::create(&paths, 65_536).unwrap();
    let shape = Shape { page_size: 65_536, page_count: 16_386 };
    let page = vec![7; 65_536];
    let checksum = [writer.page_checksums()[0], page_checksum(16_386, &page)];
    let checksum = checksum.into_iter().fold(shape.checksum(), u64::wrapping_add);
    let position = Position { index: 1, version: 1, checksum };
    let mut transaction = writer.begin().unwrap();
    transaction.resize(shape).unwrap();
    for number in [16_385, 16_386] {
        transaction.put(number, &page).unwrap();
    }
    transaction.commit(position).unwrap();
    assert!(writer.close().unwrap());
    let mut writer = Writer::open(&paths, None).unwrap();
    assert_eq!((writer.position(), writer.find_damage().unwrap()), (Some(position), vec![]));
}
