//! The encoding of changes.

use std::sync::Arc;

use quorumlite_base::changes::Change;
use quorumlite_changes::{RecordWriter, decode};

use crate::source::Source;

fn changes(blob_size: usize) -> Vec<Change> {
    let mut source =
        Source::new("CREATE TABLE t(k PRIMARY KEY, v); INSERT INTO t VALUES (1, 'é'), (2, 0.5)");
    source.run(&format!(
        "UPDATE t SET k = NULL WHERE k = 1; DELETE FROM t WHERE k = 2; CREATE VIRTUAL TABLE f USING fts5(a);
        CREATE TABLE u(k PRIMARY KEY, v) WITHOUT ROWID;
        INSERT INTO u SELECT value, zeroblob(value * {blob_size}) FROM json_each('[1, 2, 3, 9]')"
    ))
}

fn encode(changes: &[Change]) -> Vec<Vec<u8>> {
    let mut writer = RecordWriter::default();
    let mut records: Vec<_> = changes.iter().filter_map(|change| writer.push(change)).collect();
    records.extend(writer.finish());
    assert_eq!(writer.finish(), None);
    records
}

#[test]
fn records_round_trip_within_their_size() {
    let changes = changes(50_000);
    let records = encode(&changes);
    let decoded: Vec<_> = records.iter().map(|record| decode(record).unwrap()).collect();
    assert_eq!(decoded.concat(), changes);
    let shapes =
        records.iter().zip(&decoded).map(|(record, all)| (all.len(), record.len() > 256 << 10));
    assert_eq!(Vec::from_iter(shapes), [(6, false), (1, false), (1, true), (1, false)]);
    assert!(Arc::ptr_eq(&decoded[0][4].columns, &decoded[0][5].columns));
}

#[test]
fn damaged_records_are_refused_or_decoded() {
    let changes = changes(1);
    let record = encode(&changes).remove(0);
    for at in 0..record.len() {
        assert!(decode(&record[..at]).is_none_or(|some| changes.starts_with(&some)));
        for byte in [0, 1, 4, 0x7f, 0xff] {
            let mut damaged = record.clone();
            damaged[at] = byte;
            assert!(decode(&damaged).is_none_or(|some| some.len() < record.len()));
        }
    }
}
