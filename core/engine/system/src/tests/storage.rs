//! The file: flushes, damage, images, and the position in the log.

use std::fs;

use quorumlite_base::cancel::Cancel;

use super::locks::claim;
use super::*;
use crate::{FeatureVersions, check_database};

fn with_locks(names: &[&str]) -> Replica {
    let mut r = Replica::new();
    for name in names {
        drop(r.command(claim(name, 1).take()).unwrap());
    }
    r
}

fn has_lock(r: &Replica, name: &str) -> bool {
    r.database.leases().get(name).is_some()
}

#[test]
fn a_crash_returns_to_the_last_flush_and_an_image_stays_there() {
    let mut r = with_locks(&["flushed"]);
    let image = r.database.image().unwrap();
    r.command(claim("later", 1).take()).unwrap();
    assert_eq!((r.database.flush().unwrap().index(), image.applied().index()), (1, 1));

    let mut crashed = Replica::new();
    crashed.database.close();
    fs::copy(Database::path_in(r.dir.path()), Database::path_in(crashed.dir.path())).unwrap();
    crashed.reopen();
    assert!(crashed.next() == 2 && has_lock(&crashed, "flushed") && !has_lock(&crashed, "later"));
    drop(image);
    assert_eq!(r.database.flush().unwrap().index(), 2);
}

#[test]
fn a_flipped_bit_in_any_page_or_a_lost_page_is_found() {
    let r = with_locks(&["a", "b"]);
    r.database.close();
    let path = Database::path_in(r.dir.path());
    let sound = fs::read(&path).unwrap();
    let flipped = (0..sound.len()).step_by(509).chain([16, 20, 4095]).map(|at| {
        let mut bytes = sound.clone();
        bytes[at] ^= 2;
        bytes
    });
    for (case, bytes) in flipped.chain([sound[..sound.len() - 4096].to_vec()]).enumerate() {
        fs::write(&path, bytes).unwrap();
        assert_eq!(code(check_database(r.dir.path())), "CORRUPTION_DATABASE", "case {case}");
    }
}

#[test]
fn damage_pauses_a_replica_until_it_installs_a_sound_image_of_at_least_its_index() {
    let mut r = with_locks(&["own", "another"]);
    r.writer.set_owner([1; 16]);
    let image = r.database.image().unwrap();
    let path = Database::path_in(r.dir.path());
    let mut bytes = fs::read(&path).unwrap();
    bytes[5000] ^= 1;
    fs::write(&path, &bytes).unwrap();
    assert_eq!(code(image.scan(&Cancel::new(), |_| Ok(()))), "CORRUPTION_DATABASE");
    assert_eq!(code(r.writer.apply(r.entry(EntryKind::Blank))), "REPLICA_DAMAGED");

    let received = r.dir.path().join("received");
    fs::write(&received, bytes).unwrap();
    assert_eq!(code(r.writer.install(&received, |_, _| {})), "MALFORMED_MESSAGE");
    for (locks, outcome) in [(&["a"][..], "CONFLICT"), (&["a", "b", "c"], "ok")] {
        fs::remove_file(&received).unwrap();
        let donor = with_locks(locks);
        donor.database.image().unwrap().copy_to(&received, &Cancel::new()).unwrap();
        assert_eq!(code(r.writer.install(&received, |_, _| {})), outcome);
    }
    assert_eq!(code(image.read(0, 4096)), "BUSY_LIMIT");
    r.apply(EntryKind::Blank);
    r.reopen();
    assert!(r.next() == 5 && has_lock(&r, "c") && !has_lock(&r, "own"));
    assert_eq!(r.writer.owner(), Some([1; 16]));
}

#[test]
fn log_time_goes_back_only_by_a_reset() {
    let mut r = Replica::new();
    for now_us in [HOUR, SECOND] {
        r.now_us = now_us;
        r.commit(Commits::default());
        assert_eq!(r.database.timestamp_us(), HOUR);
    }
    r.apply(EntryKind::ResetClock(SECOND));
    r.reopen();
    assert_eq!(r.database.timestamp_us(), SECOND);
}

#[test]
fn an_entry_out_of_order_stops_the_replica() {
    let mut r = Replica::new();
    let entry = r.entry(EntryKind::Blank);
    r.writer.apply(entry.clone()).unwrap();
    for entry in [entry, r.entry(EntryKind::Blank)] {
        assert_eq!(code(r.writer.apply(entry)), "NODE_STOPPED");
    }
}

#[test]
fn the_feature_version_only_rises_and_must_be_supported() {
    let mut r = with_locks(&["a"]);
    let support = |r: &mut Replica, oldest, newest| {
        code(r.writer.support(FeatureVersions { oldest, newest }))
    };
    assert_eq!(support(&mut r, 1, 3), "ok");
    // Successive leaders may each raise it.
    for version in [3, 3, 2] {
        r.apply(EntryKind::FeatureVersion(version));
    }
    r.reopen();
    assert_eq!(
        (r.writer.applied().feature_version(), r.database.last_of_other_feature_versions()),
        (3, 2)
    );
    let codes = [(1, 2), (4, 5), (3, 3)].map(|(oldest, newest)| support(&mut r, oldest, newest));
    assert_eq!(codes, ["FORMAT_TOO_NEW", "FORMAT_TOO_OLD", "ok"]);
    assert_eq!(code(r.writer.apply(r.entry(EntryKind::FeatureVersion(4)))), "FORMAT_TOO_NEW");
}
