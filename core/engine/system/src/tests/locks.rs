//! Named locks, their guards and fences.

use super::*;
use crate::leases::{ACTIVE_LOCK, Claim, ClaimResult};
use crate::proto::LeaseAge;

pub(super) fn claim(name: &str, holder: i64) -> Claim {
    Claim { name: name.to_owned(), holder, ttl_us: 10 * SECOND, node_id: "n1".to_owned() }
}

/// `age` is the index of a renewal, and the seconds that the leader has seen pass since.
fn ask(r: &mut Replica, action: Action, (renewal, seconds): (u64, i64)) -> ClaimResult {
    let age = Some(LeaseAge { renewal, elapsed_us: seconds * SECOND });
    let result = r.command_with(Command { action: Some(action), age, ..Command::default() });
    ClaimResult::of(&result.unwrap()[0].rows).unwrap()
}

#[test]
fn a_lock_passes_on_only_once_its_last_renewal_has_aged_by_its_ttl() {
    let mut r = Replica::new();
    let [first, second] = [1, 2].map(|holder| claim("job", holder));
    let refused = |seconds| ClaimResult::Refused { left_us: seconds * SECOND };
    assert_eq!(ask(&mut r, first.take(), (0, 0)), ClaimResult::Held { token: 1 });
    assert_eq!(ask(&mut r, first.renew(), (0, 0)), ClaimResult::Held { token: 1 });
    r.reopen();
    // Neither log time nor the age of an earlier renewal counts.
    r.now_us = 24 * HOUR;
    assert_eq!(ask(&mut r, second.take(), (1, 60)), refused(10));
    assert_eq!(ask(&mut r, second.take(), (2, 9)), refused(1));
    assert_eq!(ask(&mut r, second.take(), (2, 10)), ClaimResult::Held { token: 5 });

    assert_eq!(ask(&mut r, first.renew(), (5, 60)), refused(0));
    r.command(first.release()).unwrap();
    let guards =
        |r: &Replica| [1, 5].map(|token| code(r.database.leases().check_guard("job", token)));
    assert_eq!(guards(&r), ["LOCK_LOST", "ok"]);
    r.command(second.release()).unwrap();
    r.reopen();
    assert_eq!(guards(&r), ["LOCK_LOST"; 2]);
}

#[test]
fn a_replaced_instance_gets_its_earlier_results_and_changes_nothing() {
    let mut r = Replica::new();
    let active = claim(ACTIVE_LOCK, 7);
    r.command(active.take()).unwrap();
    let early = Receipt { fence: Some(7), ..r.receipt() };
    r.write(early.clone()).unwrap();
    r.command(active.release()).unwrap();
    r.write(early).unwrap();
    assert_eq!(code(r.write(Receipt { fence: Some(7), ..r.receipt() })), "INSTANCE_REPLACED");
    let take =
        Command { action: Some(claim("job", 1).take()), fence: Some(7), ..Command::default() };
    assert_eq!((code(r.command_with(take)).as_str(), r.runs), ("INSTANCE_REPLACED", 1));
    assert_eq!(r.database.leases().get("job"), None);
}
