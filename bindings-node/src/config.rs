//! Converts the durations, times and voter policies in options.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorumlite::{Error, ErrorCode, VoterPolicy};

/// A duration of the core.
///
/// # Errors
/// `CONFIG_INVALID` where `v` is negative, not a number or too large.
pub(crate) fn seconds(name: &str, v: Option<f64>) -> quorumlite::Result<Option<Duration>> {
    v.map(Duration::try_from_secs_f64).transpose().map_err(|e| {
        Error::new(ErrorCode::ConfigInvalid, format!("{name} is not a number of seconds: {e}"))
    })
}

/// Converts the arguments of `keepVoters`.
///
/// # Errors
/// As [`seconds`].
pub(crate) fn voter_policy(
    voters: Option<u32>,
    replace_after: Option<f64>,
    remove_after: Option<f64>,
) -> quorumlite::Result<Option<VoterPolicy>> {
    let Some(mut policy) = voters.map(VoterPolicy::new) else { return Ok(None) };
    if let Some(away) = seconds("replaceAfter", replace_after)? {
        policy = policy.replace_after(away);
    }
    if let Some(away) = seconds("removeAfter", remove_after)? {
        policy = policy.remove_after(away);
    }
    Ok(Some(policy))
}

/// The end of the millisecond that a `Date` names, so that it covers writes made just before it.
pub(crate) fn time(ms: f64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms as u64) + Duration::from_micros(999)
}
