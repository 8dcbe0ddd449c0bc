//! A device's write needs a token that is valid when the write is decided.

use super::locks::claim;
use super::*;
use crate::proto::{Device, IssueToken};

pub(super) fn issue(r: &mut Replica, key: u8, may_write: bool) -> Device {
    let name = "phone".to_owned();
    let key_hash = vec![key];
    let token = IssueToken {
        databases: vec!["main".into()],
        name: name.clone(),
        key_hash: key_hash.clone(),
        may_write,
        lifetime_us: Some(HOUR),
    };
    let id = r.command(Action::IssueToken(token)).unwrap()[0].rows.values()[0][0].as_i64().unwrap();
    Device { id: id.cast_unsigned(), name, key_hash }
}

fn may_write(r: &mut Replica, device: &Device) -> bool {
    let result = r.write(Receipt { device: Some(device.clone()), ..r.receipt() });
    result.inspect_err(|error| assert_eq!(error.code().as_str(), "FORBIDDEN_TOKEN")).is_ok()
}

#[test]
fn a_token_ends_when_it_is_replaced_expires_or_is_revoked() {
    let mut r = Replica::new();
    let reader = issue(&mut r, 0, false);
    assert!(!may_write(&mut r, &reader));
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
