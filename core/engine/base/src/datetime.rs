//! The stored form of a point in time: format 4 of <https://www.sqlite.org/lang_datefunc.html>.
//!
//! The fraction has 0, 3, 6 or 9 digits, the fewest that are exact. So each time has only one text,
//! that of a whole second equals `CURRENT_TIMESTAMP`, and the texts sort by time.

use std::time::{SystemTime, UNIX_EPOCH};

use jiff::SignedDuration;
use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::Pieces;

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const EARLIEST: DateTime = civil::datetime(0, 1, 1, 0, 0, 0, 0);

pub(crate) fn format(time: SystemTime) -> String {
    let utc = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => EPOCH.saturating_add(after),
        Err(before) => EPOCH.saturating_sub(before.duration()).max(EARLIEST),
    };
    let digits = match utc.subsec_nanosecond() {
        0 => 0,
        nanos if nanos % 1_000_000 == 0 => 3,
        nanos if nanos % 1_000 == 0 => 6,
        _ => 9,
    };
    format!("{} {:.digits$}", utc.date(), utc.time())
}

/// Reads ISO 8601. As in SQLite, a time without an offset is in UTC.
pub fn parse(text: &str) -> Option<SystemTime> {
    // A `Timestamp` cannot hold the last day of the year 9999.
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(civil::Time::midnight()));
    let offset = pieces.to_numeric_offset().map_or(0, |offset| offset.seconds());
    let since_epoch = local.duration_since(EPOCH) - SignedDuration::from_secs(offset.into());
    if since_epoch < SignedDuration::ZERO {
        UNIX_EPOCH.checked_sub(since_epoch.unsigned_abs())
    } else {
        UNIX_EPOCH.checked_add(since_epoch.unsigned_abs())
    }
}
