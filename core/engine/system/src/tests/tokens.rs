//! A device's write needs a token that is valid when the write is decided.

use super::locks::claim;
use super::*;
use crate::proto::{Device, IssueToken, Patterns, StoredToken, UpdateToken};

pub(super) fn issue(r: &mut Replica, key: u8, may_write: bool) -> Device {
    let name = "phone".to_owned();
    let key_hash = vec![key];
    let token = IssueToken {
        databases: vec!["main".into()],
        name: name.clone(),
        key_hash: key_hash.clone(),
        may_write,
        lifetime_us: Some(HOUR),
        read_only: Vec::new(),
    };
    let id = r.command(Action::IssueToken(token)).unwrap()[0].rows.values()[0][0].as_i64().unwrap();
    Device { id: id.cast_unsigned(), name, key_hash }
}

fn write(r: &mut Replica, device: &Device) -> CommandResult {
    r.write(Receipt { device: Some(device.clone()), ..r.receipt() })
}

fn may_write(r: &mut Replica, device: &Device) -> bool {
    write(r, device)
        .inspect_err(|error| assert_eq!(error.code().as_str(), "FORBIDDEN_TOKEN"))
        .is_ok()
}

#[test]
fn a_token_ends_when_it_is_replaced_expires_or_is_revoked() {
    let mut r = Replica::new();
    let reader = issue(&mut r, 0, false);
    assert_eq!(code(write(&mut r, &reader)), "FORBIDDEN_RIGHTS");
    let [old, new] = [1, 2].map(|key| issue(&mut r, key, true));
    r.reopen();
    assert!(old.id == new.id && !may_write(&mut r, &old) && may_write(&mut r, &new));
    r.now_us += HOUR;
    assert!(!may_write(&mut r, &new));

    let revoked = issue(&mut r, 3, true);
    let mut revoke = || code(r.command(Action::RevokeToken("phone".to_owned())));
    assert_eq!([revoke(), revoke()], ["ok", "CONFIG_INVALID"]);
    assert!(issue(&mut r, 3, true).id != revoked.id && !may_write(&mut r, &revoked));
}

#[test]
fn a_revoked_name_keeps_its_device() {
    let mut r = Replica::new();
    r.apply(EntryKind::FeatureVersion(crate::feature_versions::REISSUE_FEATURE_VERSION));
    let revoked = issue(&mut r, 1, true);
    r.command(Action::RevokeToken("phone".to_owned())).unwrap();
    r.reopen();
    assert!(!may_write(&mut r, &revoked));
    let reissued = issue(&mut r, 2, true);
    assert_eq!(reissued.id, revoked.id);
    assert!(may_write(&mut r, &reissued) && !may_write(&mut r, &revoked));
}

#[test]
fn a_cluster_that_starts_from_a_backup_has_neither_its_tokens_nor_its_locks() {
    let mut r = Replica::new();
    let device = issue(&mut r, 1, true);
    r.command(claim("job", 1).take()).unwrap();
    r.reopen();
    r.writer.clear_locks_and_tokens();
    r.reopen();
    assert!(!may_write(&mut r, &device) && r.database.leases().get("job").is_none());
}

#[test]
fn an_update_applies_to_the_next_write() {
    let mut r = Replica::new();
    let device = issue(&mut r, 1, true);
    let list = |names: &[&str]| {
        Some(Patterns { patterns: names.iter().map(|name| (*name).to_owned()).collect() })
    };
    for (update, expected) in [
        (UpdateToken { read_only: list(&["main"]), ..Default::default() }, "FORBIDDEN_RIGHTS"),
        (UpdateToken { may_write: Some(true), ..Default::default() }, "FORBIDDEN_RIGHTS"),
        (UpdateToken { read_only: list(&[]), ..Default::default() }, "ok"),
        (UpdateToken { may_write: Some(false), ..Default::default() }, "FORBIDDEN_RIGHTS"),
        (UpdateToken { may_write: Some(true), ..Default::default() }, "ok"),
        (UpdateToken { databases: list(&["other"]), ..Default::default() }, "FORBIDDEN_DATABASE"),
    ] {
        let update = UpdateToken { name: device.name.clone(), ..update };
        r.command(Action::UpdateToken(update.clone())).unwrap();
        assert_eq!(code(write(&mut r, &device)), expected, "{update:?}");
    }
}

#[test]
fn of_overlapping_patterns_the_narrower_one_decides_and_otherwise_the_read_only_one() {
    for (databases, read_only, is_writable) in [
        ("teams/7/prices", "teams/8/*", true),
        ("teams/7/prices", "teams/*", true),
        ("teams/7/*", "teams/*", true),
        ("teams/* teams/7/prices", "teams/7/*", true),
        ("teams/7/*", "teams/7/prices", false),
        ("teams/7/*", "*/prices", false),
        ("teams/7/*", "teams/* teams/7/p*", false),
        ("teams/7/prices", "teams/7/prices", false),
        ("teams/*", "teams/**", false),
        ("users/ann", "teams/*", false),
    ] {
        let list = |text: &str| text.split(' ').map(str::to_owned).collect();
        let token = StoredToken {
            may_write: true,
            databases: list(databases),
            read_only: list(read_only),
            ..Default::default()
        };
        token.check_covers("teams/7/prices").unwrap();
        assert_eq!(token.check_writes("teams/7/prices").is_ok(), is_writable, "{token:?}");
    }
}
