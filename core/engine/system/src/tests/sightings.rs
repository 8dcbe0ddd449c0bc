//! How often the polls of a device are logged, and what is kept of them.

use quorumlite_base::token::TokenInfo;

use super::tokens::issue;
use super::*;
use crate::proto::{NamedSighting, Sighting, Sightings};
use crate::sightings::{LABEL_ADVANCES, PERIOD_US, Verdict, judge};

/// Logs `sighting` if it is due.
fn offer(r: &mut Replica, sighting: &Sighting) -> Verdict {
    let verdict = judge(&r.database.watch_tokens().borrow(), "phone", sighting, r.now_us);
    if verdict == Verdict::Due {
        let named = NamedSighting { name: "phone".to_owned(), sighting: Some(sighting.clone()) };
        r.command(Action::RecordSightings(Sightings { devices: vec![named] })).unwrap();
    }
    verdict
}

/// Polls a second later.
fn poll(r: &mut Replica, lag: u64, label: &str) -> Verdict {
    r.now_us += SECOND;
    let sighting = Sighting { seen_us: r.now_us, lag, label: Some(label.to_owned()) };
    offer(r, &sighting)
}

fn listed(r: &Replica) -> TokenInfo {
    r.database.watch_tokens().borrow()["phone"].info("phone")
}

fn with_phone() -> Replica {
    let mut r = Replica::new();
    issue(&mut r, 1, true);
    r
}

#[test]
fn a_device_gets_one_record_in_each_period_whatever_it_sends() {
    let records = |lags: u64, labels: u64| {
        let mut r = with_phone();
        let before = r.next();
        for second in 1..(12 * PERIOD_US / SECOND).cast_unsigned() {
            poll(&mut r, second % lags, &(second % labels).to_string());
        }
        r.next() - before
    };
    assert_eq!(records(1, 1), 12);
    assert_eq!(records(7, 1), 14);
    assert_eq!(records(2, u64::MAX), 12 + u64::from(LABEL_ADVANCES));
}

#[test]
fn changes_are_recorded_at_once_until_the_advances_are_used_up() {
    let mut r = with_phone();
    assert_eq!(poll(&mut r, 7, "0"), Verdict::Due);
    assert_eq!(poll(&mut r, 3, "0"), Verdict::Early);
    assert_eq!(poll(&mut r, 0, "0"), Verdict::Due);
    for label in ["1", "2", "3"] {
        assert_eq!(poll(&mut r, 0, label), Verdict::Due);
    }
    r.reopen();
    let last = Sighting { seen_us: r.now_us + SECOND, lag: 0, label: None };
    r.now_us += SECOND;
    assert_eq!(offer(&mut r, &last), Verdict::Early);

    // The device has left, and its last poll is recorded with its own time.
    r.now_us += 2 * PERIOD_US;
    assert_eq!([offer(&mut r, &last), offer(&mut r, &last)], [Verdict::Due, Verdict::Obsolete]);
    assert_eq!((listed(&r).last_seen_at_ms, listed(&r).label), (Some(7000), None));
    assert_eq!([poll(&mut r, 0, "4"), poll(&mut r, 0, "5")], [Verdict::Due, Verdict::Early]);
}

#[test]
fn a_late_report_or_a_wrong_clock_does_not_hide_a_later_poll() {
    let mut r = with_phone();
    poll(&mut r, 0, "new");
    r.now_us += PERIOD_US;
    assert_eq!(offer(&mut r, &Sighting { seen_us: 5, lag: 9, label: None }), Verdict::Obsolete);

    let ahead = Sighting { seen_us: 100 * HOUR, lag: 0, label: None };
    assert_eq!(offer(&mut r, &ahead), Verdict::Due);
    assert_eq!(listed(&r).last_seen_at_ms, Some((r.now_us / 1000).cast_unsigned()));
    assert_eq!(poll(&mut r, 0, "newer"), Verdict::Due);

    r.now_us = 1;
    r.apply(EntryKind::ResetClock(1));
    assert_eq!(poll(&mut r, 0, "newer"), Verdict::Due);
    assert_eq!(listed(&r).last_seen_at_ms, Some(1000));
}

#[test]
fn a_renewal_keeps_the_record_and_a_revocation_ends_it() {
    let mut r = with_phone();
    poll(&mut r, 2, "1.0");
    issue(&mut r, 2, true);
    r.reopen();
    assert_eq!((listed(&r).lag, listed(&r).label.as_deref()), (Some(2), Some("1.0")));
    r.command(Action::RevokeToken("phone".to_owned())).unwrap();
    assert_eq!(poll(&mut r, 0, "1.1"), Verdict::Obsolete);
    issue(&mut r, 3, true);
    assert_eq!(listed(&r).last_seen_at_ms, None);
}
