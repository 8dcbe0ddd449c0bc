//! Fuzz tests: decoding never panics.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorumlite_base::testing::fuzz;
use quorumlite_base::testing::fuzz::Random;
use quorumlite_system::Action;
use quorumlite_system::proto::{Command, Commits, Receipt, RequestId};

use crate::codec;
use crate::member::MemberInfo;
use crate::proto;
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
