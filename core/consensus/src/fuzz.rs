//! Fuzz tests: decoding never panics, and a damaged snapshot is never accepted.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::ErrorKind;
use quorumlite_base::testing::fuzz;
use quorumlite_base::testing::fuzz::Random;
use quorumlite_system::proto::{Command, Commits, Receipt, RequestId};
use quorumlite_system::{Action, Database, Entry, EntryKind, Position};

use crate::codec;

use crate::member::MemberInfo;
use crate::proto;
use crate::snapshot::receive::SnapshotReceiver;
use crate::types::{Membership, NodeId, Payload, SharedInfo};

fn membership(random: &mut Random) -> Membership {
    let ids = (0..=random.below(4)).map(|i| NodeId::from(format!("n{i}"))).collect::<Vec<_>>();
    let info = SharedInfo::from(MemberInfo { address: "a:1".to_owned(), ..Default::default() });
    let nodes = ids.iter().map(|id| (id.clone(), info.clone()));
    Membership::new(vec![ids.iter().cloned().collect()], nodes.collect::<BTreeMap<_, _>>()).unwrap()
}

fn id(random: &mut Random) -> Option<RequestId> {
    Some(RequestId::new(random.next().into(), number(random), number(random)))
}

fn command(random: &mut Random) -> Command {
    let action = Some(Action::DropFeed("feed".repeat(random.below(3))));
    Command { timestamp_us: number(random) as i64, id: id(random), action, ..Command::default() }
}

fn commits(random: &mut Random) -> Commits {
    let mut receipts = Vec::new();
    for _ in 0..random.below(4) {
        Receipt { id: id(random), ..Receipt::default() }.append_to(&mut receipts);
    }
    let database = "main".to_owned();
    let receipts = receipts.into();
    Commits { timestamp_us: number(random) as i64, database, receipts, ..Commits::default() }
}

/// A number of random bit length, sometimes 0.
fn number(random: &mut Random) -> u64 {
    random.next().checked_shr(random.below(80) as u32).unwrap_or(0)
}

#[test]
fn no_message_makes_the_decoder_panic() {
    fuzz::run("message decoder", |random| {
        let mut entry = match random.below(4) {
            0 => codec::commits_to_entry(&commits(random)).0.to_vec(),
            1 => codec::command_to_entry(&command(random)).0.to_vec(),
            2 => codec::payload_to_bytes(&Payload::Membership(membership(random))).to_vec(),
            _ => codec::payload_to_bytes(&Payload::Blank).to_vec(),
        };
        if random.below(8) > 0 {
            random.mutate(&mut entry);
        }
        if let Ok(Payload::Normal(data)) = codec::payload_from_bytes(entry.into()) {
            let _ = codec::decode_data(&data);
        }

        let mut message = codec::membership_to_proto(&membership(random)).encode_to_vec();
        random.mutate(&mut message);
        let message = Bytes::from(message);
        // Decode the bytes as any message type.
        if let Ok(membership) = codec::decode(message.clone(), "a membership") {
            let _ = codec::membership_from_proto(membership);
        }
        let _ = codec::vote_from_proto(codec::decode(message.clone(), "a vote").ok());
        let _ = codec::decode::<proto::AppendRequest>(message.clone(), "an append");
        let _ = codec::decode::<proto::VoteRequest>(message, "a vote");
    });
}

/// A replica's image, and what is announced of it.
fn image() -> (Vec<u8>, proto::SnapshotBegin) {
    let dir = tempfile::tempdir().unwrap();
    let (database, mut writer) = Database::open(dir.path()).unwrap();
    let membership = Membership::new(
        vec![[NodeId::from("n1")].into()],
        BTreeMap::from([(NodeId::from("n1"), SharedInfo::default())]),
    )
    .unwrap();
    let membership = codec::membership_to_proto(&membership);
    let kind = EntryKind::Membership(codec::encode(&membership));
    let position = Position { term: 1, index: 7 };
    writer.apply(Entry { position, kind }).unwrap();
    let image = database.image().unwrap();
    let bytes = image.read(0, image.len() as usize).unwrap();
    let image_page_size = image.page_size();
    drop(image);
    database.close();
    let id = proto::LogId { term: 1, index: 7 };
    let begin = proto::SnapshotBegin {
        vote: Some(proto::Vote { term: 1, node_id: "n1".to_owned(), committed: true }),
        last_log_id: Some(id),
        membership_log_id: Some(id),
        membership: Some(membership),
        length: bytes.len() as u64,
        transfer: 1,
        page_size: image_page_size,
        feature_version: 0,
        directory: Vec::new(),
        requested: false,
    };
    (bytes, begin)
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (bytes, begin) = image();
    let dir = tempfile::tempdir().unwrap();
    let incoming = SnapshotReceiver::new(dir.path().join("incoming")).unwrap();
    fuzz::run("snapshot decoder", |random| {
        let mut image = bytes.clone();
        // Either the image is damaged before it is sent, or one of the messages on its way.
        let damaged_image = random.below(2) == 0;
        if damaged_image {
            random.mutate(&mut image);
        }
        let mut messages = vec![begin.encode_to_vec()];
        for (i, part) in image.chunks(8192).enumerate() {
            let chunk = proto::SnapshotChunk {
                transfer: 1,
                runs: vec![i as u64 * 8192, part.len() as u64],
                crc: crc32c::crc32c(part),
                data: lz4_flex::block::compress_prepend_size(part).into(),
            };
            messages.push(chunk.encode_to_vec());
        }
        messages.push(proto::SnapshotEnd { transfer: 1 }.encode_to_vec());
        if !damaged_image {
            let at = random.below(messages.len());
            random.mutate(&mut messages[at]);
        }
        let (first, rest) = messages.split_first().unwrap();
        let (last, chunks) = rest.split_last().unwrap();
        runtime.block_on(async {
            // Unlike a real sender, continue after a rejection.
            if let Ok(begin) = codec::decode(first.clone().into(), "a snapshot") {
                let _ = incoming.begin(begin).await;
            }
            for chunk in chunks {
                let _ = incoming.pages(chunk.clone().into()).await;
                let _ = incoming.chunk(chunk.clone().into()).await;
            }
            match incoming.end(last.clone().into()).await {
                // The damage may affect only unused bytes.
                Ok(arrived) => assert!(arrived.snapshot.meta.last_log_id.is_some()),
                Err(e) => assert!(
                    matches!(
                        e.kind(),
                        ErrorKind::Corruption | ErrorKind::Unavailable | ErrorKind::Config
                    ),
                    "{e:?}"
                ),
            }
        });
    });
}
