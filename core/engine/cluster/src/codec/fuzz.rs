//! Fuzz test: decoding writes and results never panics.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::testing::fuzz;
use quorumlite_base::testing::fuzz::Random;
use quorumlite_base::value::Value;
use quorumlite_system::proto::{Receipt, RequestId};

use crate::writes::Identified;
use crate::{codec, proto};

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
    codec::statement_to_proto(&Statement { settings, ..Statement::new(sql, params) })
}

fn step(random: &mut Random) -> proto::Step {
    let mut digest = || {
        let length = 16 * random.below(2);
        random.bytes(length)
    };
    let rows = digest();
    let error = digest();
    proto::Step { seed: number(random), rows, error, ..Default::default() }
}

fn write(random: &mut Random) -> proto::Write {
    proto::Write {
        receipt: Some(Receipt { id: id(random), ..Receipt::default() }),
        statements: (0..random.below(3)).map(|_| statement(random)).collect(),
        steps: (0..random.below(3)).map(|_| step(random)).collect(),
        is_http: random.below(2) == 0,
        clock: Some(proto::Clock { timestamp_us: number(random) as i64, seed: number(random) }),
        keys: vec![proto::InsertedKeys::default(); random.below(3)],
        requires: vec![proto::Requirement { sequence: number(random), keys: number(random) }],
        changes: Some(changes(random)),
    }
}

fn changes(random: &mut Random) -> proto::RowChanges {
    let new = codec::row_to_proto(&values(random));
    let columns = vec![proto::ChangedColumn::default(); new.values.len()];
    proto::RowChanges {
        tables: vec![proto::ChangedTable { columns, ..Default::default() }],
        rows: vec![proto::RowChange { new: Some(new), ..Default::default() }],
    }
}

fn id(random: &mut Random) -> Option<RequestId> {
    Some(RequestId::new(random.next().into(), number(random), number(random)))
}

/// A number of random bit length, sometimes 0.
fn number(random: &mut Random) -> u64 {
    random.next().checked_shr(random.below(80) as u32).unwrap_or(0)
}

#[test]
fn no_request_makes_the_decoder_panic() {
    fuzz::run("request decoder", |random| {
        let width = random.below(4);
        let columns = (0..width).map(|i| format!("c{i}")).collect::<Vec<_>>();
        let rows = (0..random.below(4)).map(|_| (0..width).map(|_| value(random)).collect());
        let rows = Rows::new(columns, rows.collect());
        let mut message = match random.below(3) {
            0 => codec::rows_to_proto(&rows).encode_to_vec(),
            1 => statement(random).encode_to_vec(),
            _ => write(random).encode_to_vec(),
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
        if let Ok(statement) = codec::decode(message.clone(), "a statement") {
            let _ = codec::statement_from_proto(statement);
        }
        if let Ok(write) = codec::decode(message.clone(), "a write") {
            let _ = Identified::from_proto(write);
        }
        let _ = codec::decode::<proto::JoinRequest>(message, "a join");
    });
}
