//! Reads stored times, for `ts/dates.ts`.

use std::time::UNIX_EPOCH;

use napi_derive::napi;

const NANOS_PER_MILLI: u128 = 1_000_000;

/// The milliseconds since 1970, rounded down, if `text` is a time.
#[napi]
pub fn parse_time(text: String) -> Option<f64> {
    Some(match quorumlite::host::parse_time(&text)?.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_millis() as f64,
        Err(before) => -(before.duration().as_nanos().div_ceil(NANOS_PER_MILLI) as f64),
    })
}
