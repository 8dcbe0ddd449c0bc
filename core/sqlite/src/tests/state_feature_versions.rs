//! The feature version is replicated data, and a build must support it to apply entries.

use std::sync::atomic::Ordering;

use quorumlite_base::error::ErrorKind;

use super::state_support::{Replica, at, entry};
use crate::FeatureVersions;
use crate::apply::entry::{Entry, EntryKind};
use crate::feature_versions::FIRST_FEATURE_VERSION;

fn raise(index: u64, feature_version: u32) -> Entry {
    Entry { position: at(index), kind: EntryKind::FeatureVersion(feature_version) }
}

fn feature_versions(oldest: u32, newest: u32) -> FeatureVersions {
    FeatureVersions { oldest, newest }
}

#[test]
fn the_feature_version_is_durable_and_monotonic() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    assert_eq!(r.writer.applied().feature_version(), FIRST_FEATURE_VERSION);
    r.writer.support(feature_versions(FIRST_FEATURE_VERSION, FIRST_FEATURE_VERSION + 2)).unwrap();
    r.apply(raise(2, FIRST_FEATURE_VERSION + 2));
    let raised = r.writer.applied().raised;
    // Successive leaders may each raise the version.
    r.apply(raise(3, FIRST_FEATURE_VERSION + 2));
    r.apply(raise(4, FIRST_FEATURE_VERSION + 1));
    assert_eq!((r.writer.applied().raised, r.state().applied.raised), (raised, raised));
    assert_eq!(r.db.last_of_other_feature_versions(), 2);
    // Builds that predate feature versions open only format 1.
    let format = "SELECT value FROM _quorumlite_meta WHERE key = 'format_version'";
    let conn = r.writer.conn.as_ref().unwrap();
    assert_eq!(conn.query_row(format, [], |row| row.get::<_, i64>(0)).unwrap(), 2);
    let mut r = r.reopen();
    assert_eq!(r.writer.applied().raised, raised);
    let e = r
        .writer
        .support(feature_versions(FIRST_FEATURE_VERSION, FIRST_FEATURE_VERSION + 1))
        .unwrap_err();
    assert_eq!((e.kind(), e.code()), (ErrorKind::Config, "FORMAT_TOO_NEW"));
    let e = r
        .writer
        .support(feature_versions(FIRST_FEATURE_VERSION + 3, FIRST_FEATURE_VERSION + 4))
        .unwrap_err();
    assert_eq!(e.code(), "FORMAT_TOO_OLD");
    r.writer
        .support(feature_versions(FIRST_FEATURE_VERSION + 2, FIRST_FEATURE_VERSION + 4))
        .unwrap();
}

#[test]
fn an_empty_database_has_no_feature_version() {
    let mut r = Replica::new();
    let feature_version = |r: &Replica| r.db.feature_version().load(Ordering::Acquire);
    assert_eq!(feature_version(&r), 0);
    r.apply(Entry { position: at(1), kind: EntryKind::Blank });
    assert_eq!(feature_version(&r), FIRST_FEATURE_VERSION);
    let r = r.reopen();
    assert_eq!(feature_version(&r), FIRST_FEATURE_VERSION);
    // A raise counts as soon as it is committed.
    r.db.feature_version_committed(FIRST_FEATURE_VERSION + 1);
    assert_eq!(
        (feature_version(&r), r.db.last_of_earlier_feature_versions()),
        (FIRST_FEATURE_VERSION + 1, u64::MAX)
    );
}

/// The second of two successive leaders may propose a lower version.
#[test]
fn a_feature_version_does_not_fall_within_one_transaction() {
    let (six, seven) = (FIRST_FEATURE_VERSION + 1, FIRST_FEATURE_VERSION + 2);
    let mut r = Replica::new();
    r.writer.support(feature_versions(seven, seven)).unwrap();
    let new = super::state_support::command(1, 1, 0, &["CREATE TABLE t(a)"]);
    r.writer.apply(vec![raise(1, seven), raise(2, six), entry(3, vec![new])]).unwrap();
    assert_eq!(r.writer.applied().feature_version(), seven);
}

#[test]
fn unsupported_feature_versions_are_not_applied() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    r.writer.support(feature_versions(FIRST_FEATURE_VERSION, FIRST_FEATURE_VERSION)).unwrap();
    let e = r.writer.apply(vec![raise(2, FIRST_FEATURE_VERSION + 1)]).unwrap_err();
    assert_eq!(e.code(), "FORMAT_TOO_NEW");
    let mut r = r.reopen();
    assert_eq!(r.writer.applied().position, Some(at(1)), "it is applied by a newer version");
    assert!(r.db.halted().is_none(), "the entry is not at fault");
    r.writer.support(feature_versions(FIRST_FEATURE_VERSION, FIRST_FEATURE_VERSION + 1)).unwrap();
    r.apply(raise(2, FIRST_FEATURE_VERSION + 1));

    // An entry from a feature version that this build no longer supports.
    let mut r = Replica::new();
    r.writer
        .support(feature_versions(FIRST_FEATURE_VERSION + 1, FIRST_FEATURE_VERSION + 1))
        .unwrap();
    let old = super::state_support::command(1, 1, 0, &["CREATE TABLE t(a)"]);
    let e = r.writer.apply(vec![entry(1, vec![old])]).unwrap_err();
    assert_eq!(e.code(), "FORMAT_TOO_OLD");
}
