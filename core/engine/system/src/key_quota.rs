//! [`KeyQuota`]: keeps one device from filling the table of idempotency keys, which all writers
//! share.
//!
//! Only the leader consults it, before it appends. So it need not be stored, or be equal on all
//! replicas.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, ErrorCode};

/// The length of a period, in microseconds of log time. No key is evicted sooner.
const PERIOD_US: i64 = 600 * 1_000_000;
/// What a device may add in one period. It is about 3% of the table, in bytes and in keys.
const MAX_BYTES: usize = 8 << 20;
/// What a key counts besides its result.
const OVERHEAD: usize = 256;

#[derive(Default)]
pub(crate) struct KeyQuota {
    period: i64,
    /// By device, the bytes that it has added in that period.
    used: BTreeMap<u64, usize>,
}

impl KeyQuota {
    /// Records that `device` has stored a key whose result has `bytes`.
    pub(crate) fn charge(&mut self, device: u64, bytes: usize, now_us: i64) {
        if self.period != now_us / PERIOD_US {
            *self = KeyQuota { period: now_us / PERIOD_US, used: BTreeMap::new() };
        }
        *self.used.entry(device).or_default() += OVERHEAD + bytes;
    }

    /// The error for a new key of `device`, if that has used up its quota.
    pub(crate) fn refusal(&self, device: u64, now_us: i64) -> Option<Error> {
        let message = "this token has stored too many idempotency keys, or too large results with \
                       them, within 10 minutes: use fewer keys, or retry later";
        let is_used_up = self.period == now_us / PERIOD_US && *self.used.get(&device)? >= MAX_BYTES;
        is_used_up.then(|| Error::new(ErrorCode::BusyLimit, message))
    }
}
