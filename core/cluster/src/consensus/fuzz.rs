//! Fuzz tests: decoding never panics, and a damaged snapshot is never accepted.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::testing::fuzz;
use quorumlite_base::testing::fuzz::Random;
use quorumlite_base::value::Value;
use quorumlite_system::{Database, Entry, EntryKind, Position};

use super::codec;
use super::codec::{Proposed, ProposedBatch};
use super::member::MemberInfo;
use super::snapshot::receive::SnapshotReceiver;
use super::types::{Membership, NodeId, Payload, SharedInfo};
use crate::proto;

fn value(random: &mut Random) -> Value {
    match random.below(5) {
        0 => Value::Null,
        1 => Value::Integer(random.next() as i64),
        2 => Value::Real(f64::from_bits(random.next())),
        3 => Value::Text("text".repeat(random.below(5))),
        _ => {
            let len = random.below(40);
            Value::Blob(random.bytes(len))
        }
    }
}

fn values(random: &mut Random) -> Vec<Value> {
    (0..random.below(5)).map(|_| value(random)).collect()
}

fn statement(random: &mut Random) -> proto::Statement {
    let params = match random.below(2) {
        0 => Params::Positional(values(random)),
        _ => Params::Named(values(random).into_iter().map(|v| ("n".to_owned(), v)).collect()),
    };
    let sql = "SELECT 1".repeat(random.below(20));
    let settings = ConnectionSettings::from_bits(random.below(1 << 12) as u32);
    codec::statement_to_proto(&Statement { sql, params, settings })
}

fn membership(random: &mut Random) -> Membership {
    let ids = (0..=random.below(4)).map(|i| NodeId::from(format!("n{i}"))).collect::<Vec<_>>();
    let info = SharedInfo::from(MemberInfo { address: "a:1".to_owned(), ..Default::default() });
    let nodes = ids.iter().map(|id| (id.clone(), info.clone()));
    Membership::new(vec![ids.iter().cloned().collect()], nodes.collect::<BTreeMap<_, _>>()).unwrap()
}

fn step(random: &mut Random) -> proto::Step {
    let mut digest = || {
        let length = 16 * random.below(2);
        random.bytes(length)
    };
    let (rows, error) = (digest(), digest());
    proto::Step { act: random.below(5) as u32, rows, error, ..Default::default() }
}

fn batch(random: &mut Random) -> proto::CommandBatch {
    proto::CommandBatch {
        timestamp_us: number(random) as i64,
        commands: (0..random.below(4))
            .map(|_| proto::Command {
                client: random.bytes(16),
                sequence: number(random),
                acked_below: number(random),
                seed: number(random),
                statements: (0..random.below(3)).map(|_| statement(random)).collect(),
                steps: (0..random.below(3)).map(|_| step(random)).collect(),
                device: (random.below(3) == 0).then(|| proto::Device {
                    id: number(random),
                    name: "till".to_owned(),
                    key_hash: vec![7; 32],
                }),
                locked: (random.below(3) == 0).then(|| proto::Locked {
                    base: number(random),
                    chunk: random.bytes(8).into(),
                    ..Default::default()
                }),
                outbox: (random.below(3) == 0).then(|| proto::OutboxPosition {
                    sequence: number(random),
                    ..Default::default()
                }),
                fence: (random.below(3) == 0).then(|| number(random) as i64),
                key: (random.below(3) == 0)
                    .then(|| proto::Key { name: random.bytes(16), request: random.bytes(16) }),
            })
            .collect(),
        check_replicas: random.below(2) == 0,
    }
}

/// A number of random bit length, sometimes 0.
fn number(random: &mut Random) -> u64 {
    random.next().checked_shr(random.below(80) as u32).unwrap_or(0)
}

#[test]
fn no_message_makes_the_decoder_panic() {
    fuzz::run("message decoder", |random| {
        let mut entry = match random.below(3) {
            0 => [vec![1], batch(random).encode_to_vec()].concat(),
            1 => codec::payload_to_bytes(&Payload::Membership(membership(random))).to_vec(),
            _ => codec::payload_to_bytes(&Payload::Blank).to_vec(),
        };
        if random.below(8) > 0 {
            random.mutate(&mut entry);
        }
        if let Ok(Payload::Normal(data)) = codec::payload_from_bytes(entry.into()) {
            let _ = codec::batch_from_entry(data);
        }

        let width = random.below(4);
        let columns = (0..width).map(|i| format!("c{i}")).collect::<Vec<_>>();
        let rows = (0..random.below(4)).map(|_| (0..width).map(|_| value(random)).collect());
        let rows = Rows::new(columns, rows.collect());
        let mut message = match random.below(4) {
            0 => codec::rows_to_proto(&rows).encode_to_vec(),
            1 => codec::membership_to_proto(&membership(random)).encode_to_vec(),
            2 => statement(random).encode_to_vec(),
            _ => batch(random).encode_to_vec(),
        };
        random.mutate(&mut message);
        let message = Bytes::from(message);
        // Decode the bytes as any message type.
        if let Ok(rows) = codec::decode(message.clone(), "rows") {
            let _ = codec::rows_from_proto(Some(rows));
        }
        if let Ok(response) = codec::decode(message.clone(), "results") {
            let _ = codec::results_from_proto(response);
        }
        if let Ok(membership) = codec::decode(message.clone(), "a membership") {
            let _ = codec::membership_from_proto(membership);
        }
        if let Ok(statement) = codec::decode(message.clone(), "a statement") {
            let _ = codec::statement_from_proto(statement);
        }
        if let Ok(command) = codec::decode(message.clone(), "a command") {
            let _ = Proposed::from_proto(command);
        }
        let _ = codec::vote_from_proto(codec::decode(message.clone(), "a vote").ok());
        let _ = codec::decode::<proto::AppendRequest>(message.clone(), "an append");
        let _ = codec::decode::<proto::VoteRequest>(message.clone(), "a vote");
        let _ = codec::decode::<proto::JoinRequest>(message, "a join");
    });
}

/// The leader applies the commands that it has sent, the others what they have decoded.
#[test]
fn the_direct_encoder_matches_the_generated_one() {
    fuzz::run("commands", |random| {
        let batch = batch(random);
        let by_prost = batch.encode_to_vec();
        let proposed = ProposedBatch::from_proto(batch);
        if let Ok(proposed) = &proposed {
            assert_eq!(proposed.to_entry().0[1..], by_prost);
        }
        let entry = super::types::EntryData([vec![1], by_prost].concat().into());
        let commands = |batch: Result<codec::Batch, _>| {
            batch
                .map(|b| format!("{} {:?}", b.timestamp_us, b.commands))
                .map_err(|e: quorumlite_base::error::Error| e.code().to_owned())
        };
        assert_eq!(
            commands(proposed.map(ProposedBatch::into_batch)),
            commands(codec::batch_from_entry(entry))
        );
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
    writer.apply(vec![Entry { position, kind }]).unwrap();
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
    let (database, _writer) = Database::open(dir.path()).unwrap();
    let incoming = SnapshotReceiver::new(dir.path().join("incoming"), database).unwrap();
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
