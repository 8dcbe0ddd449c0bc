//! Outboxes: every order of arrival gives each write one outcome.

use quorumlite_base::error::{Error, ErrorCode};

use super::*;
use crate::proto::OutboxPosition;

fn write(r: &Replica, (epoch_ms, previous, sequence): (u64, u64, u64)) -> Receipt {
    let outbox = OutboxPosition { outbox: 7, epoch_ms, sequence, previous, ..Default::default() };
    Receipt { outbox: Some(outbox), ..r.receipt() }
}

fn send(r: &mut Replica, position: (u64, u64, u64)) -> String {
    code(r.write(write(r, position)))
}

#[test]
fn a_write_is_neither_skipped_nor_repeated_and_a_rejection_is_final() {
    let mut r = Replica::new();
    assert_eq!(send(&mut r, (1, 0, 1)), "ok");
    assert_eq!(send(&mut r, (1, 2, 3)), "OUTBOX_ORDER");
    r.write_as(write(&r, (1, 1, 2)), Err(Error::new(ErrorCode::ConfigInvalid, ""))).unwrap_err();
    r.reopen();
    assert_eq!(
        [(1, 0, 1), (1, 1, 2), (1, 2, 3)].map(|position| send(&mut r, position)),
        ["ok", "CONFIG_INVALID", "ok"]
    );
    assert_eq!(r.runs, 2);
}

#[test]
fn a_write_may_follow_its_predecessor_within_one_commit() {
    let r = Replica::new();
    let mut lookups = Lookups::new(&r.database, r.name, 0);
    let mut add = |position| lookups.add(&Receipt { id: None, ..write(&r, position) }).unwrap();
    assert!(matches!([add((1, 0, 1)), add((1, 1, 2))], [Lookup::New, Lookup::New]));
    assert!(matches!(
        [add((1, 1, 2)), add((1, 3, 4))],
        [Lookup::Repeated, Lookup::Answered(Err(_))]
    ));
}

#[test]
fn a_write_of_an_evicted_epoch_or_of_another_device_is_reported() {
    let mut r = Replica::new();
    for epoch in 1..=65 {
        assert_eq!(send(&mut r, (epoch, 0, 1)), "ok");
    }
    assert_eq!(
        [(1, 0, 1), (2, 0, 1)].map(|position| send(&mut r, position)),
        ["OUTBOX_MAYBE_APPLIED", "ok"]
    );
    let mut foreign = write(&r, (66, 0, 1));
    if let Some(outbox) = &mut foreign.outbox {
        outbox.device = 9;
    }
    assert_eq!((code(r.write(foreign)).as_str(), r.runs), ("OUTBOX_MAYBE_APPLIED", 65));
}

#[test]
fn a_device_has_only_so_many_outboxes_and_errors_and_never_repeats_a_write() {
    let mut r = Replica::new();
    let device = super::tokens::issue(&mut r, 1, true);
    let write = |outbox, sequence| {
        let outbox = OutboxPosition { device: device.id, outbox, sequence, ..Default::default() };
        Receipt { outbox: Some(outbox), device: Some(device.clone()), ..Receipt::default() }
    };
    (0..256).for_each(|outbox| _ = r.write(write(outbox, 1)).unwrap());
    for sequence in 2..=4098 {
        r.write_as(write(0, sequence), Err(Error::new(ErrorCode::ConfigInvalid, ""))).unwrap_err();
    }
    r.reopen();
    let codes =
        [(256, 1), (0, 2), (0, 3), (1, 1)].map(|(outbox, at)| code(r.write(write(outbox, at))));
    assert_eq!(codes, ["FORBIDDEN_RIGHTS", "OUTBOX_MAYBE_APPLIED", "CONFIG_INVALID", "ok"]);
    let forgotten = write(0, 2).outbox.unwrap().rejection();
    assert_eq!((r.database.0.rows.get::<Vec<u8>>(&forgotten).unwrap(), r.runs), (None, 256));
}
