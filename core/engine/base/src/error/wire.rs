//! [`WireError`]: the encoding of an error between nodes, between processes and on disk.
//!
//! Logs, receipts and outboxes keep its names, so every name that a release has written stays
//! readable. A name may be written only if the oldest release that can be a member reads it.

use super::{ConflictCause, Effect, Error, ErrorCode, ErrorKind, Inner, truncate};

include!("../../proto/generated.rs");

/// Longer messages are truncated, so that an error always fits in a frame.
const MAX_MESSAGE_BYTES: usize = 32 << 10;
const MAX_LEADER_BYTES: usize = 128;

/// The code under which version 0.3 has stored `ALREADY_COMMITTED`, with the kind `Config`.
const KEY_COMMITTED: &str = "CONFIG_KEY_COMMITTED";

// A conflict with a cause has the name of that cause as its encoded code. No other field has the
// cause, and the receiver needs it to decide whether to run the write again.
enum_names!(ConflictCause {
    StaleBase = "COMMIT_CONFLICT",
    SnapshotLost = "SNAPSHOT_LOST",
    NotApplied = "NOT_APPLIED",
});

impl WireError {
    /// Encodes `error` with at most `max_bytes` of its message.
    pub fn of(Error(error): &Error, max_bytes: usize) -> WireError {
        let code = error.conflict_cause.map_or(error.code.as_str(), |cause| cause.as_str());
        let reason = error.reason.clone().unwrap_or_default();
        WireError {
            kind: error.kind.as_str().to_owned(),
            code: code.to_owned(),
            message: truncate(&error.message, max_bytes),
            sqlite_code: error.sqlite_code,
            retryable: error.retryable,
            leader: error.leader.as_ref().map(|leader| truncate(leader, MAX_LEADER_BYTES)),
            index: error.index,
            maybe_applied: error.effect == Effect::Unknown,
            statement: error.statement.map(|number| number as u64),
            reason_start: reason.start as u64,
            reason_end: reason.end as u64,
        }
    }
}

impl From<&Error> for WireError {
    fn from(error: &Error) -> WireError {
        WireError::of(error, MAX_MESSAGE_BYTES)
    }
}

impl From<WireError> for Error {
    fn from(wire: WireError) -> Error {
        let bounded = |offset: u64| (offset as usize).min(wire.message.len());
        let reason = bounded(wire.reason_start)..bounded(wire.reason_end);
        let (kind, code) = decode_names(&wire);
        Error(Box::new(Inner {
            kind,
            code,
            conflict_cause: ConflictCause::from_name(&wire.code),
            message: wire.message,
            retryable: wire.retryable,
            leader: wire.leader,
            sqlite_code: wire.sqlite_code,
            index: wire.index,
            effect: if wire.maybe_applied { Effect::Unknown } else { Effect::None },
            statement: wire.statement.map(|number| number as usize),
            reason: (reason.end > 0).then_some(reason),
            source: None,
        }))
    }
}

fn decode_names(wire: &WireError) -> (ErrorKind, ErrorCode) {
    if wire.code == KEY_COMMITTED {
        return (ErrorKind::AlreadyCommitted, ErrorCode::AlreadyCommitted);
    }
    if ConflictCause::from_name(&wire.code).is_some() {
        return (ErrorKind::Conflict, ErrorCode::Conflict);
    }
    // A newer node may send an unknown kind.
    let kind = ErrorKind::from_name(&wire.kind).unwrap_or(ErrorKind::Unavailable);
    (kind, ErrorCode::from_name(&wire.code))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(kind: &str, code: &str, retryable: bool) -> WireError {
        WireError { kind: kind.into(), code: code.into(), retryable, ..WireError::default() }
    }

    #[test]
    fn a_conflict_keeps_its_cause() {
        for (name, cause) in [
            ("COMMIT_CONFLICT", ConflictCause::StaleBase),
            ("SNAPSHOT_LOST", ConflictCause::SnapshotLost),
            ("NOT_APPLIED", ConflictCause::NotApplied),
        ] {
            let wire = stored("Conflict", name, true);
            assert_eq!(WireError::from(&Error::conflict(cause, "")), wire);
            let error = Error::from(wire);
            assert_eq!(error.kind(), ErrorKind::Conflict);
            assert_eq!(error.code(), ErrorCode::Conflict);
            assert_eq!(error.conflict_cause(), Some(cause));
        }
        let wire = stored("Conflict", "CONFLICT", true);
        assert_eq!(WireError::from(&Error::new(ErrorCode::Conflict, "")), wire);
        assert_eq!(Error::from(wire).conflict_cause(), None);
    }

    #[test]
    fn the_old_name_of_a_committed_key_is_read_but_not_written() {
        let current = stored("AlreadyCommitted", "ALREADY_COMMITTED", false);
        for wire in [stored("Config", "CONFIG_KEY_COMMITTED", false), current.clone()] {
            let error = Error::from(wire);
            assert_eq!(error.kind(), ErrorKind::AlreadyCommitted);
            assert_eq!(error.code(), ErrorCode::AlreadyCommitted);
            assert_eq!(WireError::from(&error), current);
        }
    }

    #[test]
    fn the_statement_and_the_reason_survive_additions_and_the_wire() {
        let error = Error::new(ErrorCode::SqlInvalid, "statement 9: née").in_statement(2);
        let error = error.context("line 7").with_advice("try again");
        assert_eq!(error.message(), "line 7: statement 2: statement 9: née: try again");
        for error in [Error::from(WireError::from(&error)), error.clone()] {
            assert_eq!(error.statement(), Some(2));
            assert_eq!(error.reason(), "statement 9: née");
        }
        assert_eq!(Error::from(WireError::of(&error, 36)).reason(), "statement 9: n");
        assert_eq!(error.clone().truncated(36).reason(), "statement 9: n");
        assert_eq!(error.with_message("other".into()).reason(), "other");
    }
}
