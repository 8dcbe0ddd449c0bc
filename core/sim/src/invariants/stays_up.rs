//! A node stops only if its own disk fails, and leaves its cluster only on request. All other
//! faults cause transient errors: never `Corruption`, and none that blames the caller
//! (`docs/reference/errors.md`).

use quorumlite::{Error, ErrorCode, ErrorKind, Status};

use crate::identity::name;
use crate::plan::Fault;
use crate::trace::require;
use crate::world::world;

/// Checks that `error` on `machine` is legitimate. The call's own SQL may cause `expected` errors.
pub fn check_error(machine: usize, error: &Error, expected: &[ErrorKind]) {
    use ErrorKind::{Busy, Closed, Conflict, Corruption, Timeout, Unavailable};
    let has_disk_failed = world().machine(machine).has_disk_failed();
    let is_allowed = match (error.kind(), error.code()) {
        // A write may have run on a leader that is damaged.
        (
            Corruption,
            ErrorCode::SQLITE_IOERR_DATA
            | ErrorCode::CorruptionPages
            | ErrorCode::CorruptionDatabase
            | ErrorCode::CorruptionLog,
        ) => world().all().any(|machine| world().machine(machine).has_flipped_bits),
        (Corruption, _) | (_, ErrorCode::ExpiredIdentity) => false,
        (_, ErrorCode::ForbiddenRemoved) => world().machine(machine).may_be_removed,
        // While it was removed, the others could raise their feature version. Upgrade it, as the
        // error advises.
        (_, ErrorCode::ForbiddenVersion) if world().plan.is_upgraded => {
            let mut machine = world().machine(machine);
            machine.has_new_build |= machine.may_be_removed;
            machine.may_be_removed
        }
        (_, ErrorCode::ConfigCopied) => world().machine(machine).restored_copies > 0,
        (_, ErrorCode::ConfigInvalid) => world().machine(machine).has_replaced_disk,
        (_, ErrorCode::SQLITE_FULL) if world().plan.faults.contains(&Fault::DiskFull) => true,
        (_, ErrorCode::Internal) => has_disk_failed,
        (Busy | Closed | Conflict | Timeout | Unavailable, _) => true,
        (kind, _) => expected.contains(&kind) || has_disk_failed,
    };
    require!(is_allowed, "{} answers {}: {error}", name(machine), error.code());
}

/// Whether the node with `status` can keep running without a restart.
pub fn is_usable(machine: usize, status: &Status) -> bool {
    let reason = status.not_serving.as_deref().unwrap_or_default();
    let is_allowed = if status.state == "stopped" {
        // A full disk is no reason to stop.
        world().machine(machine).running.as_ref().is_some_and(|running| running.watch.is_broken())
    } else if reason.contains("was removed") {
        let machine = world().machine(machine);
        machine.may_be_removed || machine.has_replaced_disk
    } else {
        return true;
    };
    require!(is_allowed, "{} has stopped: {reason}", status.node_id);
    false
}
