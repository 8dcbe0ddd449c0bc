//! Protected snapshots, and what checkpoints and page images do while one is open.

use std::time::{Duration, Instant};

use super::state_support::*;
use super::state_transactions::{begin, integer, run, soon};
use crate::read::admission::ReadKind;
use crate::read::gate::Eviction;
use crate::read::snapshot::Snapshot;

const COUNT: &str = "SELECT count(*) FROM t";
const LONG_WAIT: Duration = Duration::from_secs(20);

/// A replica with one row, and a protected snapshot that predates the row.
fn protected() -> (Replica, Snapshot) {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    r.execute(&["INSERT INTO t VALUES (1)"]).unwrap();
    snapshot.protect();
    (r, snapshot)
}

#[test]
fn only_replacing_the_database_evicts_a_protected_snapshot() {
    let (r, snapshot) = protected();
    let readers = r.db.readers();
    assert!(!r.db.checkpoint_interrupting(Duration::ZERO).unwrap());
    let began = Instant::now();
    assert!(!r.db.checkpoint_interrupting(LONG_WAIT).unwrap());
    assert!(began.elapsed() < LONG_WAIT, "the second checkpoint blocked other reads");
    assert_eq!(r.db.image().err().unwrap().code(), "BUSY_IMAGE");
    readers.0.evict_oldest_snapshot(Duration::ZERO);
    assert_eq!(readers.0.admission.queue(ReadKind::Snapshot).load(), (0, 0));
    assert_eq!(integer(&snapshot, COUNT), 0);
    assert!(readers.gate_within(Duration::ZERO, Eviction::Always).is_some());
    assert_eq!(run(&snapshot, &COUNT.into()).unwrap_err().code(), "CONFLICT_SNAPSHOT_GONE");
}

#[test]
fn the_wal_restarts_while_a_snapshot_is_renewed_continuously() {
    let (r, mut snapshot) = protected();
    let (db, deadline) = (&r.db, soon());
    assert!(!db.readers().wants_snapshots_released());
    // An unprotected snapshot of this age would count as long.
    std::thread::sleep(Duration::from_millis(30));
    std::thread::scope(|scope| {
        let checkpoint = scope.spawn(move || {
            while !db.checkpoint_truncate(LONG_WAIT).unwrap() {
                assert!(Instant::now() < deadline, "the WAL never restarted");
            }
        });
        while !checkpoint.is_finished() {
            if db.readers().wants_snapshots_released() {
                snapshot.end(quorumlite_base::error::Error::closed());
            } else if !db.readers().is_wal_pinned() {
                std::thread::sleep(Duration::from_millis(1));
                continue;
            }
            // Unless a gate asked for a release, the old and the new snapshot overlap.
            snapshot = begin(db).unwrap();
            snapshot.protect();
            std::thread::sleep(Duration::from_millis(30));
        }
    });
    assert_eq!(db.wal_bytes(), 0);
}
