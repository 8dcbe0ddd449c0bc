use openraft::storage::RaftStateMachine;
use quorumlite_base::error::Error;
use quorumlite_log::{Log, LogOptions};
use quorumlite_system::proto::{Commits, Receipt, RequestId};
use quorumlite_system::{Database, Entry, EntryKind, Image, Position, Writer};

use super::*;
use crate::codec::encode;
use crate::snapshot::io::CHUNK_BYTES;
use crate::storage::state_machine::StateMachine;
use crate::timing::transfer_time;

/// A system database of about 3 MB.
struct Source {
    database: Database,
    writer: Writer,
    index: u64,
    _dir: tempfile::TempDir,
}

impl Source {
    fn new() -> Source {
        let dir = tempfile::tempdir().unwrap();
        let (database, writer) = Database::open(dir.path()).unwrap();
        let mut source = Source { database, writer, index: 0, _dir: dir };
        for _ in 0..1000 {
            source.write();
        }
        source
    }

    /// Stores a result of 3 kB that does not compress much.
    fn write(&mut self) {
        self.index += 1;
        let text: String = (0..188)
            .map(|_| format!("{:016x}", quorumlite_base::random::random_u64().unwrap()))
            .collect();
        let id = Some(RequestId::new(self.index.into(), 1, 0));
        let mut receipt = Receipt { id, ..Receipt::default() };
        let mut receipts = Vec::new();
        receipt.set_result(&Err(Error::new(ErrorCode::ConfigInvalid, text)), usize::MAX);
        receipt.append_to(&mut receipts);
        let database = "main".to_owned();
        let receipts = receipts.into();
        let kind = EntryKind::Commits(Commits { database, receipts, ..Commits::default() });
        self.writer
            .apply(Entry { position: Position { term: 1, index: self.index }, kind })
            .unwrap();
    }

    fn begin(&self, image: &Image, transfer: u64) -> proto::SnapshotBegin {
        let vote = codec::vote_to_proto(&types::Vote::new(1, types::NodeId::from("n1")));
        proto::SnapshotBegin {
            vote: Some(vote),
            last_log_id: image
                .applied()
                .position
                .map(|p| codec::log_id_to_proto(&types::log_id(p.term, p.index))),
            membership_log_id: None,
            membership: Some(proto::Membership::default()),
            length: image.len(),
            transfer,
            page_size: image.page_size(),
            feature_version: 0,
            directory: Vec::new(),
            requested: false,
        }
    }
}

fn chunk(image: &Image, transfer: u64, offset: u64, length: usize) -> Bytes {
    let bytes = image.read(offset, length).unwrap();
    encode(&proto::SnapshotChunk {
        transfer,
        runs: vec![offset, bytes.len() as u64],
        data: lz4_flex::block::compress_prepend_size(&bytes).into(),
        crc: crc32c::crc32c(&bytes),
    })
}

fn diff_request(image: &Image, transfer: u64, offset: u64) -> Bytes {
    let page_size = image.page_size() as usize;
    let bytes = image.read(offset, PAGES_PER_REQUEST * page_size).unwrap();
    let hashes: Vec<u8> = bytes.chunks(page_size).flat_map(page_hash).collect();
    encode(&proto::SnapshotPages { transfer, offset, hashes: hashes.into() })
}

/// Asks about all pages and sends what is wanted; gives the number of pages sent.
async fn difference(incoming: &SnapshotReceiver, image: &Image, transfer: u64) -> usize {
    let page_size = image.page_size() as usize;
    let mut sent = 0;
    for first in (0..image.len()).step_by(PAGES_PER_REQUEST * page_size) {
        let wanted = incoming.pages(diff_request(image, transfer, first)).await.unwrap();
        for page in 0..PAGES_PER_REQUEST.min(wanted.len() * 8) {
            if wanted[page / 8] >> (page % 8) & 1 == 1 {
                let at = first + (page * page_size) as u64;
                incoming.chunk(chunk(image, transfer, at, page_size)).await.unwrap();
                sent += 1;
            }
        }
    }
    sent
}

async fn arrived(incoming: &SnapshotReceiver, transfer: u64) -> Vec<u8> {
    let arrived = incoming.end(encode(&proto::SnapshotEnd { transfer })).await.unwrap();
    match arrived.snapshot.snapshot {
        SnapshotData::Received(image) => std::fs::read(image.path()).unwrap(),
        _ => panic!("not received"),
    }
}

fn empty(dir: &Path) -> SnapshotReceiver {
    SnapshotReceiver::new(dir.join("incoming")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requested_transfer_reuses_the_intact_pages_of_a_seed() {
    let source = Source::new();
    let dir = tempfile::tempdir().unwrap();
    let image = source.database.image().unwrap();
    let bytes = image.read(0, image.len() as usize).unwrap();
    let seed = dir.path().join("incoming").join(SEED_FILE);
    let mut damaged = bytes.clone();
    std::fs::create_dir(dir.path().join("incoming")).unwrap();
    damaged[1 << 20] ^= 1;
    std::fs::write(&seed, &damaged).unwrap();
    let incoming = empty(dir.path());
    let begin =
        |transfer| proto::SnapshotBegin { requested: true, ..source.begin(&image, transfer) };
    let _awaited = incoming.accept_requested(1);
    assert!(incoming.begin(begin(1)).await.unwrap());
    assert_eq!(incoming.begin(begin(2)).await.unwrap_err().code().as_str(), "SNAPSHOT_REPLACED");
    // This page changes after it was indexed.
    damaged[2 << 20] ^= 1;
    std::fs::write(&seed, &damaged).unwrap();
    assert_eq!(difference(&incoming, &image, 1).await, 2);
    assert!(arrived(&incoming, 1).await == bytes);
}

#[test]
fn a_chunk_arrives_within_the_idle_timeout_on_the_slowest_link() {
    assert!(transfer_time(CHUNK_BYTES) < IDLE_TIMEOUT / 3 * 2);
}

#[tokio::test]
async fn an_empty_node_is_sent_everything() {
    let source = Source::new();
    let dir = tempfile::tempdir().unwrap();

    let image = source.database.image().unwrap();
    let incoming = empty(dir.path());
    assert!(!incoming.begin(source.begin(&image, 1)).await.unwrap());
    for offset in (0..image.len()).step_by(CHUNK_BYTES) {
        incoming.chunk(chunk(&image, 1, offset, CHUNK_BYTES)).await.unwrap();
    }
    assert_eq!(arrived(&incoming, 1).await, image.read(0, usize::MAX).unwrap());
}

#[tokio::test]
async fn an_interrupted_transfer_resumes() {
    let source = Source::new();
    let dir = tempfile::tempdir().unwrap();

    let image = source.database.image().unwrap();
    let incoming = empty(dir.path());
    incoming.begin(source.begin(&image, 1)).await.unwrap();
    incoming.chunk(chunk(&image, 1, 0, CHUNK_BYTES)).await.unwrap();
    incoming.chunk(chunk(&image, 1, CHUNK_BYTES as u64, CHUNK_BYTES)).await.unwrap();

    // The connection breaks.
    assert!(incoming.begin(source.begin(&image, 2)).await.unwrap());
    let late = incoming.chunk(chunk(&image, 1, 0, CHUNK_BYTES)).await.unwrap_err();
    assert_eq!(late.code().as_str(), "SNAPSHOT_REPLACED");
    // Then the process restarts.
    drop(incoming);
    let incoming = empty(dir.path());
    assert!(incoming.begin(source.begin(&image, 4)).await.unwrap());
    let pages = (image.len() / u64::from(image.page_size())) as usize;
    let local = 2 * CHUNK_BYTES / image.page_size() as usize;
    assert_eq!(difference(&incoming, &image, 4).await, pages - local);
    let progress = incoming.progress().unwrap();
    assert_eq!(progress.present_bytes, image.len());
    assert!(progress.received_bytes < image.len() - 2 * CHUNK_BYTES as u64 + (64 << 10));
    assert_eq!(arrived(&incoming, 4).await, image.read(0, usize::MAX).unwrap());
}

#[tokio::test]
async fn a_malformed_transfer_is_rejected() {
    let source = Source::new();
    let dir = tempfile::tempdir().unwrap();

    let image = source.database.image().unwrap();
    let incoming = empty(dir.path());
    let begin =
        |page_size, length| proto::SnapshotBegin { page_size, length, ..source.begin(&image, 1) };
    for (page_size, length) in
        [(0, 4096), (3, 4096), (1 << 20, 1 << 20), (4096, 4097), (u32::MAX, u64::MAX)]
    {
        assert!(incoming.begin(begin(page_size, length)).await.is_err(), "{page_size} {length}");
    }
    incoming.begin(source.begin(&image, 1)).await.unwrap();
    let data: Bytes = lz4_flex::block::compress_prepend_size(&[7; 100]).into();
    let crc = crc32c::crc32c(&[7; 100]);
    for runs in [
        vec![],
        vec![0],
        vec![0, 99],
        vec![0, 101],
        vec![image.len(), 100],
        vec![u64::MAX, 100],
        vec![0, u64::MAX],
    ] {
        let body = encode(&proto::SnapshotChunk {
            transfer: 1,
            runs: runs.clone(),
            data: data.clone(),
            crc,
        });
        assert!(incoming.chunk(body).await.is_err(), "{runs:?}");
    }
    for (offset, hashes) in [
        (0, 15),
        (1, 16),
        (image.len(), 16),
        (u64::MAX - 4095, 16),
        (0, 16 * (PAGES_PER_REQUEST + 1)),
    ] {
        let body =
            encode(&proto::SnapshotPages { transfer: 1, offset, hashes: vec![0; hashes].into() });
        assert!(incoming.pages(body).await.is_err(), "{offset} {hashes}");
    }
    let end = encode(&proto::SnapshotEnd { transfer: 1 });
    assert_eq!(incoming.end(end).await.err().unwrap().code().as_str(), "NOT_READY");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_transfer_begins_while_the_last_one_is_being_installed() {
    let source = Source::new();
    let dir = tempfile::tempdir().unwrap();
    let image = source.database.image().unwrap();
    let (database, writer) = Database::open(dir.path()).unwrap();
    let log = Log::open(&dir.path().join("log"), LogOptions::default()).unwrap();
    let incoming = empty(dir.path());
    let (mut machine, thread) =
        StateMachine::start(dir.path(), database.clone(), writer, &log).unwrap();
    incoming.begin(source.begin(&image, 1)).await.unwrap();
    for offset in (0..image.len()).step_by(CHUNK_BYTES) {
        incoming.chunk(chunk(&image, 1, offset, CHUNK_BYTES)).await.unwrap();
    }
    let arrived = incoming.end(encode(&proto::SnapshotEnd { transfer: 1 })).await.unwrap();
    let refused = incoming.begin(source.begin(&image, 2)).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "NOT_READY");

    let held = database.pause_apply();
    let Snapshot { meta, snapshot } = arrived.snapshot;
    let install = tokio::spawn(async move { machine.install_snapshot(&meta, snapshot).await });
    // By then the apply thread has the snapshot, and is blocked.
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    let refused = incoming.begin(source.begin(&image, 3)).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "NOT_READY");
    drop(held);
    install.await.unwrap().unwrap();
    assert_eq!(database.applied_index(), source.index);
    incoming.begin(source.begin(&image, 4)).await.unwrap();
    drop(incoming);
    thread.join();
}
