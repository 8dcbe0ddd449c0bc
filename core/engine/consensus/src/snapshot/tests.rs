//! Transfers of the system database, from [`Images`] to a [`SnapshotReceiver`].

use std::fs;
use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use prost::Message;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::events::Events;
use quorumlite_base::random::random_u64;
use quorumlite_base::sync::Mutex;
use quorumlite_base::testing::fuzz;
use quorumlite_log::{Log, LogOptions};
use quorumlite_pages::RESPONSE_BYTES;
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_system::proto::{Commits, Receipt, RequestId};
use quorumlite_system::{Database, Entry, EntryKind, FeatureVersions, Image, Position, Writer};
use quorumlite_transport::{Client, ClusterId, Local};
use tempfile::{TempDir, tempdir};
use tokio::net::TcpListener;
use tokio::sync::Notify;

use super::images::{Images, Requester};
use super::pace::MIN_WINDOW;
use super::progress::Transfers;
use super::receiver::{INCOMING, PARTIAL_FILE, Received, SEED_FILE, SnapshotReceiver};
use super::retention::LogRetention;
use super::source::Source;
use crate::codec;
use crate::errors::not_ready;
use crate::integrity::history::History;
use crate::member::MemberInfo;
use crate::network::client::Network;
use crate::proto::Method;
use crate::storage::state_machine::StateMachine;
use crate::timing::Timing;
use crate::types::{NodeId, SharedInfo, Vote};

/// With this many results, a system database takes several responses.
const LARGE: u64 = 1000;
const PAGE_BYTES: u64 = Image::PAGE_SIZE as u64;

fn transfers() -> Arc<Transfers> {
    Arc::new(Transfers::new("n1", Events::default()))
}

/// A node whose system database is fetched.
struct Donor {
    database: Database,
    writer: Mutex<Writer>,
    images: Images,
    dir: TempDir,
}

impl Donor {
    fn with_results(count: u64) -> Donor {
        let dir = tempdir().unwrap();
        let (database, writer) = Database::open(dir.path()).unwrap();
        let images = Images::new(database.clone(), transfers());
        let donor = Donor { database, writer: Mutex::new(writer), images, dir };
        for _ in 0..count {
            donor.write();
        }
        donor
    }

    /// Applies an entry that stores a result of 3 kB.
    fn write(&self) {
        let index = self.database.applied_index() + 1;
        let text: String = (0..188).map(|_| format!("{:016x}", random_u64().unwrap())).collect();
        let id = Some(RequestId::new(index.into(), 1, 0));
        let mut receipt = Receipt { id, ..Receipt::default() };
        receipt.set_result(&Err(Error::new(ErrorCode::ConfigInvalid, text)), usize::MAX);
        let mut receipts = Vec::new();
        receipt.append_to(&mut receipts);
        let kind = EntryKind::Commits(Commits {
            timestamp_us: 1,
            database: "main".to_owned(),
            receipts: receipts.into(),
            ..Commits::default()
        });
        self.writer.lock().apply(Entry { position: Position { term: 1, index }, kind }).unwrap();
    }

    fn content(&self) -> Vec<u8> {
        self.database.image().unwrap().read(0, usize::MAX).unwrap()
    }

    async fn serve(&self, request: &FetchRequest) -> Result<FetchResponse> {
        self.images.serve(request.clone(), Requester::Member("n2")).await
    }
}

impl Source for Donor {
    async fn fetch(&self, _: Method, request: &FetchRequest) -> Result<Bytes> {
        Ok(codec::encode(&self.serve(request).await?))
    }
}

/// A link to a donor, on which `tamper` gets the number of each response, and may change or lose
/// it.
struct Link<'a, F> {
    donor: &'a Donor,
    tamper: F,
    responses: AtomicUsize,
}

fn link<F: Fn(usize, &mut FetchResponse) -> Result<()>>(donor: &Donor, tamper: F) -> Link<'_, F> {
    Link { donor, tamper, responses: AtomicUsize::new(0) }
}

impl<F: Fn(usize, &mut FetchResponse) -> Result<()> + Sync> Source for Link<'_, F> {
    async fn fetch(&self, _: Method, request: &FetchRequest) -> Result<Bytes> {
        let mut response = self.donor.serve(request).await?;
        (self.tamper)(self.responses.fetch_add(1, Ordering::Relaxed), &mut response)?;
        Ok(codec::encode(&response))
    }
}

/// A node that fetches a system database.
struct Node {
    receiver: SnapshotReceiver,
    transfers: Arc<Transfers>,
}

impl Node {
    fn open(dir: &Path) -> Node {
        let transfers = transfers();
        let receiver = SnapshotReceiver::open(dir, FeatureVersions::default(), transfers.clone());
        Node { receiver: receiver.unwrap(), transfers }
    }

    async fn fetch(&self, source: &impl Source) -> Result<Received> {
        self.receiver.fetch_system_database(source, 0).await
    }

    /// Fetches the database of `donor`, compares it, and returns the bytes that were sent.
    async fn copy(&self, donor: &Donor) -> u64 {
        let received = self.fetch(donor).await.unwrap();
        assert_eq!(received.last.index, donor.database.applied_index());
        let content = donor.content();
        assert!(fs::read(received.image.path()).unwrap() == content, "the copy differs");
        let progress = self.transfers.incoming().unwrap();
        assert_eq!(progress.total_bytes, content.len() as u64);
        assert_eq!(progress.present_bytes, content.len() as u64);
        progress.received_bytes
    }

    async fn failure(&self, source: &impl Source) -> ErrorCode {
        self.fetch(source).await.err().expect("the transfer fails").code()
    }
}

#[tokio::test]
async fn an_empty_node_fetches_everything_and_the_image_is_then_released() {
    let donor = Donor::with_results(LARGE);
    let dir = tempdir().unwrap();
    let sent = Node::open(dir.path()).copy(&donor).await;
    assert_eq!(sent, donor.database.file_bytes());
    assert!(sent > 2 * RESPONSE_BYTES as u64);
    assert!(donor.database.image_applied().is_none());
}

#[tokio::test]
async fn an_interrupted_transfer_resumes_after_a_restart() {
    let donor = Donor::with_results(LARGE);
    let dir = tempdir().unwrap();
    let breaking = link(&donor, |n, _| if n < 2 { Ok(()) } else { Err(not_ready("it broke")) });
    assert_eq!(Node::open(dir.path()).failure(&breaking).await, ErrorCode::NotReady);
    let sent = Node::open(dir.path()).copy(&donor).await;
    assert_eq!(sent, donor.database.file_bytes() - 2 * MIN_WINDOW as u64);
}

#[tokio::test]
async fn the_intact_pages_of_an_old_copy_are_not_fetched() {
    let donor = Donor::with_results(LARGE);
    let mut old = donor.content();
    old[1 << 20] ^= 1;
    old[2 << 20] ^= 1;
    // It is also longer, and ends within a page.
    old.extend([7; 10_000]);
    for is_seed in [true, false] {
        let dir = tempdir().unwrap();
        let seed = dir.path().join(INCOMING).join(SEED_FILE);
        let path = if is_seed { seed } else { Database::path_in(dir.path()) };
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, &old).unwrap();
        assert_eq!(Node::open(dir.path()).copy(&donor).await, 2 * PAGE_BYTES);
        assert!(fs::read(&path).unwrap() == old, "the old copy has changed");
    }
}

#[tokio::test]
async fn a_donor_with_a_damaged_page_quarantines_itself_and_does_not_send_it() {
    let donor = Donor::with_results(10);
    let mut content = donor.content();
    *content.last_mut().unwrap() ^= 1;
    fs::write(Database::path_in(donor.dir.path()), content).unwrap();
    let dir = tempdir().unwrap();
    let node = Node::open(dir.path());
    assert_eq!(node.failure(&donor).await, ErrorCode::NotReady);
    assert!(node.transfers.incoming().is_none());
    assert!(node.receiver.last_error().is_none());
    assert!(donor.database.health().check_sound().is_err());
    assert!(donor.database.image_applied().is_none());
}

#[tokio::test]
async fn a_transfer_that_needs_a_newer_image_replaces_the_shared_one() {
    let donor = Donor::with_results(LARGE);
    let begin = |min_index| FetchRequest { min_index, ..FetchRequest::default() };
    let first = donor.serve(&begin(0)).await.unwrap();
    donor.write();
    let shared = donor.images.serve(begin(LARGE), Requester::Member("n3")).await.unwrap();
    assert_eq!(shared.snapshot, first.snapshot);
    let newer = donor.serve(&begin(LARGE + 1)).await.unwrap();
    assert_eq!(newer.state.unwrap().index, LARGE + 1);

    let next = FetchRequest { snapshot: first.snapshot, first_page: first.next_page, ..begin(0) };
    assert_eq!(donor.serve(&next).await.unwrap_err().code(), ErrorCode::SnapshotReplaced);
    assert_eq!(donor.serve(&begin(LARGE + 2)).await.unwrap_err().code(), ErrorCode::NotReady);
}

#[tokio::test]
async fn a_device_does_not_restart_the_transfer_of_a_member() {
    let donor = Donor::with_results(LARGE);
    let begin = |min_index| FetchRequest { min_index, ..FetchRequest::default() };
    let first = donor.serve(&begin(0)).await.unwrap();
    donor.write();
    let device = |min_index| donor.images.serve(begin(min_index), Requester::DialOutReplica);
    assert_eq!(device(0).await.unwrap().snapshot, first.snapshot);
    assert_eq!(device(LARGE + 1).await.unwrap_err().code(), ErrorCode::NotReady);

    let next = FetchRequest { snapshot: first.snapshot, first_page: first.next_page, ..begin(0) };
    donor.serve(&next).await.unwrap();
}

#[tokio::test]
async fn the_image_is_released_when_its_last_receiver_fails() {
    let donor = Donor::with_results(LARGE);
    let mut guards = Vec::new();
    for member in ["n2", "n3"] {
        guards.push(donor.images.guard_transfer(member));
        donor.images.serve(FetchRequest::default(), Requester::Member(member)).await.unwrap();
    }
    guards.pop();
    assert!(donor.database.image_applied().is_some());
    guards.pop();
    assert!(donor.database.image_applied().is_none());
}

#[tokio::test]
async fn a_member_that_starts_again_does_not_keep_its_old_image() {
    let donor = Donor::with_results(LARGE);
    donor.serve(&FetchRequest::default()).await.unwrap();
    donor.write();
    donor.serve(&FetchRequest::default()).await.unwrap();
    assert_eq!(donor.database.durable().index(), LARGE + 1);
}

#[tokio::test]
async fn a_malformed_response_is_refused_and_its_pages_are_removed() {
    let donor = Donor::with_results(10);
    let dir = tempdir().unwrap();
    let node = Node::open(dir.path());
    let sound = donor.serve(&FetchRequest::default()).await.unwrap();
    let changes: [fn(&mut FetchResponse); 11] = [
        |response| response.state = None,
        |response| response.state.as_mut().unwrap().page_size = 512,
        |response| response.state.as_mut().unwrap().page_count = 0,
        |response| response.state.as_mut().unwrap().index += 1,
        |response| response.next_page = 1,
        |response| response.next_page = u32::MAX,
        |response| response.numbers[0] = 0,
        |response| response.numbers[0] = u32::MAX,
        |response| response.numbers.swap(1, 2),
        |response| response.pages.truncate(100),
        |response| {
            response.numbers.pop();
            response.pages.truncate(response.numbers.len() * PAGE_BYTES as usize);
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut response = sound.clone();
        change(&mut response);
        assert!(node.fetch(&Fixed(codec::encode(&response))).await.is_err(), "change {number}");
        assert!(!dir.path().join(INCOMING).join(PARTIAL_FILE).exists(), "change {number}");
    }
    node.fetch(&Fixed(codec::encode(&sound))).await.unwrap();
}

/// Gives the same response to every request.
struct Fixed(Bytes);

impl Source for Fixed {
    async fn fetch(&self, _: Method, _: &FetchRequest) -> Result<Bytes> {
        Ok(self.0.clone())
    }
}

#[test]
fn no_damaged_response_gives_a_wrong_image() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let donor = Donor::with_results(1);
    let content = donor.content();
    let sound = runtime.block_on(donor.serve(&FetchRequest::default())).unwrap();
    let dir = tempdir().unwrap();
    let node = Node::open(dir.path());
    fuzz::run("snapshot decoder", |random| {
        let mut response = sound.encode_to_vec();
        random.mutate(&mut response);
        if let Ok(received) = runtime.block_on(node.fetch(&Fixed(response.into()))) {
            assert!(fs::read(received.image.path()).unwrap() == content, "the copy differs");
        }
    });
}

/// The checksums of the transfer are right, as if the donor had not verified its pages.
#[tokio::test]
async fn an_image_that_was_damaged_before_it_was_sent_is_refused() {
    let donor = Donor::with_results(10);
    let mut response = donor.serve(&FetchRequest::default()).await.unwrap();
    let mut pages = response.pages.to_vec();
    pages[2 * PAGE_BYTES as usize + 2000] ^= 1;
    let numbered = (1..).zip(pages.chunks(PAGE_BYTES as usize));
    let checksums = numbered.map(|(number, page)| quorumlite_pages::page_checksum(number, page));
    response.state.as_mut().unwrap().checksum = checksums.fold(0, u64::wrapping_add);
    response.pages = pages.into();
    let damaging = Fixed(codec::encode(&response));
    let dir = tempdir().unwrap();
    let node = Node::open(dir.path());
    assert_eq!(node.failure(&damaging).await, ErrorCode::MalformedMessage);
    node.copy(&donor).await;
}

#[tokio::test]
async fn an_image_of_a_retired_feature_version_is_refused() {
    let donor = Donor::with_results(1);
    let dir = tempdir().unwrap();
    let later_build = FeatureVersions { oldest: 2, newest: 2 };
    let receiver = SnapshotReceiver::open(dir.path(), later_build, transfers()).unwrap();
    let refused = receiver.fetch_system_database(&donor, 0).await.err().unwrap();
    assert_eq!(refused.code(), ErrorCode::FormatTooOld);
}

/// Notifies of a request, and never answers it.
struct Silent(Notify);

impl Source for Silent {
    async fn fetch(&self, _: Method, _: &FetchRequest) -> Result<Bytes> {
        self.0.notify_one();
        pending().await
    }
}

#[tokio::test]
async fn a_new_transfer_ends_one_whose_source_hangs() {
    let donor = Donor::with_results(10);
    let dir = tempdir().unwrap();
    let node = Node::open(dir.path());
    let silent = Silent(Notify::new());
    let second = async {
        silent.0.notified().await;
        node.copy(&donor).await;
    };
    let (first, ()) = tokio::join!(node.failure(&silent), second);
    assert_eq!(first, ErrorCode::SnapshotReplaced);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_transfer_begins_while_the_last_one_is_being_installed() {
    let donor = Donor::with_results(10);
    let dir = tempdir().unwrap();
    let (database, writer) = Database::open(dir.path()).unwrap();
    let log = Log::open(&dir.path().join("log"), LogOptions::default()).unwrap();
    let (mut machine, thread) =
        StateMachine::start(dir.path(), database.clone(), writer, &log).unwrap();
    let node = Node::open(dir.path());
    let snapshot = node.fetch(&donor).await.unwrap().into_snapshot();

    let paused = database.pause_apply();
    // The apply thread gets the image, and has it to itself once the caller has given up.
    assert!(machine.install_snapshot(&snapshot.meta, snapshot.snapshot).now_or_never().is_none());
    let after_installation = link(&donor, |_, _| {
        assert_eq!(database.applied_index(), donor.database.applied_index());
        Ok(())
    });
    let resume = async {
        // Without the lock, this would be ample time for the next transfer's first request.
        tokio::time::sleep(Duration::from_secs(1)).await;
        drop(paused);
    };
    let (next, ()) = tokio::join!(node.fetch(&after_installation), resume);
    next.unwrap();
    drop(machine);
    thread.join();
}

struct Leader;

impl Local for Leader {
    fn node_id(&self) -> String {
        "n1".to_owned()
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        None
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_kept_for_a_member_that_does_not_respond() {
    let dir = tempdir().unwrap();
    let (database, writer) = Database::open(dir.path()).unwrap();
    let log = Log::open(&dir.path().join("log"), LogOptions::default()).unwrap();
    let (mut machine, thread) =
        StateMachine::start(dir.path(), database.clone(), writer, &log).unwrap();
    let snapshot = machine.build_snapshot().await.unwrap();
    let retention = LogRetention::default();
    let mut network = Network {
        client: Client::new(None, Arc::new(Leader)),
        addresses: Default::default(),
        database: database.clone(),
        freshness: Arc::default(),
        read_leases: Arc::default(),
        waiting_members: Arc::default(),
        history: Arc::new(History::new(log.clone(), database.clone(), dir.path())),
        images: Arc::new(Images::new(database.clone(), transfers())),
        transfers: transfers(),
        retention: retention.clone(),
        timing: Timing::new(Timing::DEFAULT),
    };
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let info = SharedInfo::from(MemberInfo { address, ..Default::default() });
    let mut member = network.new_snapshot_client(NodeId::from("n2"), &info).await;
    let vote = Vote::new(1, NodeId::from("n1"));
    let sending = member.full_snapshot(vote, snapshot, pending(), RPCOption::new(Duration::MAX));
    tokio::pin!(sending);
    tokio::select! {
        _ = &mut sending => panic!("nobody answers"),
        dialled = silent.accept() => drop(dialled.unwrap()),
    }
    assert!(database.image_applied().is_none());
    assert_eq!(retention.limit(7), 7);
    drop(machine);
    thread.join();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_image_reports_its_own_index() {
    let dir = tempdir().unwrap();
    let (database, mut writer) = Database::open(dir.path()).unwrap();
    let mut apply = |index| {
        let kind = EntryKind::Blank;
        writer.apply(Entry { position: Position { term: 1, index }, kind }).unwrap();
    };
    apply(1);
    let image = database.image().unwrap();
    apply(2);
    let log = Log::open(&dir.path().join("log"), LogOptions::default()).unwrap();

    let (mut machine, thread) = StateMachine::start(dir.path(), database, writer, &log).unwrap();
    machine.build_snapshot().await.unwrap();
    let mut reported_index = async || {
        let snapshot = machine.get_current_snapshot().await.unwrap().unwrap();
        snapshot.meta.last_log_id.unwrap().index
    };
    assert_eq!(reported_index().await, 1);
    drop(image);
    assert_eq!(reported_index().await, 2);
    drop(machine);
    thread.join();
}
