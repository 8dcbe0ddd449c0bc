//! Reads stored times, for `ts/dates.ts`.

use napi_derive::napi;

const NANOS_PER_MILLI: i128 = 1_000_000;

/// The milliseconds since 1970, rounded down, if `text` is a time.
#[napi]
pub fn parse_time(text: String) -> Option<f64> {
    quorumlite_ffi::times::parse(&text).map(|nanos| nanos.div_euclid(NANOS_PER_MILLI) as f64)
}
