//! When each device was last seen, and how often that may be logged.
//!
//! Log time is divided into periods that all devices share, so that a member reports its connected
//! devices together. A device gets one record in each period. A new label, or the end of its lag,
//! may be recorded sooner as an advance, which only a period without a record repays. Whatever a
//! device does, it therefore has at most [`LABEL_ADVANCES`] more records than periods.

use super::tokens::StoredTokens;
use crate::proto::{NamedSighting, Sighting, Sightings, StoredSighting};
use crate::storage::rows::{Rows, Table};

pub(crate) const PERIOD_US: i64 = 300_000_000;
/// The most advances that a device may owe.
pub const LABEL_ADVANCES: u32 = 4;
/// Fewer, so that the varying lag of a busy device leaves some for its label.
const LAG_ADVANCES: u32 = 2;

/// What to do with a sighting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Log it now.
    Due,
    /// Keep it for a later period.
    Early,
    /// It or a later one is stored, or its token is revoked.
    Obsolete,
}

impl StoredSighting {
    /// The time of the poll. A member whose clock is ahead cannot move it into the future.
    pub(crate) fn seen_us(&self) -> i64 {
        self.sighting.as_ref().map_or(0, |sighting| sighting.seen_us).min(self.logged_us)
    }

    /// How many periods have begun since it was logged. A reset of the clock begins one too.
    fn periods_until(&self, now_us: i64) -> u64 {
        (now_us / PERIOD_US).abs_diff(self.logged_us / PERIOD_US)
    }
}

/// Decides about a sighting of the device `name` at the log time `now_us`.
pub fn judge(all: &StoredTokens, name: &str, new: &Sighting, now_us: i64) -> Verdict {
    let Some(token) = all.get(name) else { return Verdict::Obsolete };
    let Some(stored @ StoredSighting { sighting: Some(old), .. }) = &token.last_seen else {
        return Verdict::Due;
    };
    // After a reset of the clock, the stored time may be in the future.
    let is_overtaken = new.seen_us < stored.seen_us() && stored.seen_us() <= now_us;
    if new == old || is_overtaken {
        return Verdict::Obsolete;
    }
    let allowed_advances = if new.label != old.label {
        LABEL_ADVANCES
    } else if new.lag == 0 && old.lag > 0 {
        LAG_ADVANCES
    } else {
        0
    };
    if stored.periods_until(now_us) > 0 || stored.advances < allowed_advances {
        Verdict::Due
    } else {
        Verdict::Early
    }
}

/// Removes from `seen` what may not be logged at the log time `now_us`.
pub fn keep_due(all: &StoredTokens, seen: &mut Sightings, now_us: i64) {
    seen.devices.retain(|NamedSighting { name, sighting }| {
        sighting.as_ref().is_some_and(|new| judge(all, name, new, now_us) == Verdict::Due)
    });
}

/// Stores what the leader has found due, at the log time `logged_us`.
pub(crate) fn record(rows: &Rows, all: &mut StoredTokens, seen: Sightings, logged_us: i64) {
    for NamedSighting { name, sighting } in seen.devices {
        let Some(token) = all.get_mut(&name) else { continue };
        let advances = token.last_seen.as_ref().map_or(0, |stored| {
            let periods = u32::try_from(stored.periods_until(logged_us)).unwrap_or(u32::MAX);
            stored.advances.saturating_add(1).saturating_sub(periods)
        });
        token.last_seen = Some(StoredSighting { sighting, logged_us, advances });
        rows.put(Table::Tokens.named(&name), token);
    }
}
