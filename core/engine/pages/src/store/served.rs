//! [`ServedSnapshots`]: the snapshots that other stores are copying, between two of their requests.
//!
//! Each keeps a WAL from being rewound, so their number and their time are limited.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorumlite_base::sync::Mutex;
use quorumlite_base::{budget, env};

use crate::files::DATABASE_DESCRIPTORS;
use crate::proto::State;
use crate::reader::Reader;

/// A snapshot ends after this long without a request.
const SERVE_TIME: Duration = Duration::from_secs(30);
/// The most snapshots of one device.
const MAX_PER_DEVICE: usize = 8;
/// The most snapshots of all devices, which may also take only a third of the budget.
const MAX_FOR_DEVICES: usize = 32;
/// The same for all members. Each fetches 16 databases at once, and starts all of them again if one
/// snapshot ends, so members that exceeded this together would never finish.
const MAX_FOR_MEMBERS: usize = 256;

#[derive(Default)]
pub(super) struct ServedSnapshots {
    by_id: Mutex<BTreeMap<u64, Waiting>>,
}

/// A snapshot that is being copied.
pub(super) struct Served {
    pub(super) name: String,
    pub(super) reader: Reader,
    pub(super) state: State,
    /// The earlier pages have been answered.
    pub(super) next_page: u32,
}

struct Waiting {
    served: Served,
    since: Instant,
    /// The receiver, if it is a dial-out replica.
    device: Option<u64>,
}

impl ServedSnapshots {
    /// Keeps `served` for the next request of its receiver, and ends the oldest snapshot if there
    /// are too many.
    pub(super) fn put(&self, id: u64, served: Served, device: Option<u64>) {
        let mut by_id = self.by_id.lock();
        if device.is_some() {
            make_room(&mut by_id, MAX_PER_DEVICE, |other| other.device == device);
            let max = (budget::share(33) / DATABASE_DESCRIPTORS).clamp(1, MAX_FOR_DEVICES);
            make_room(&mut by_id, max, |other| other.device.is_some());
        } else {
            make_room(&mut by_id, MAX_FOR_MEMBERS, |other| other.device.is_none());
        }
        by_id.insert(id, Waiting { served, since: env::now(), device });
    }

    pub(super) fn take(&self, id: u64) -> Option<Served> {
        Some(self.by_id.lock().remove(&id)?.served)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.lock().is_empty()
    }

    pub(super) fn expire(&self) {
        self.by_id.lock().retain(|_, waiting| env::since(waiting.since) < SERVE_TIME);
    }

    /// Ends the snapshots of `name` that devices are copying.
    pub(super) fn end_for_devices(&self, name: &str) {
        let mut by_id = self.by_id.lock();
        by_id.retain(|_, waiting| waiting.device.is_none() || waiting.served.name != name);
    }

    pub(super) fn clear(&self) {
        self.by_id.lock().clear();
    }
}

/// Ends the least recently used of the snapshots that `count`, if there are `limit` of them.
fn make_room(by_id: &mut BTreeMap<u64, Waiting>, limit: usize, counts: impl Fn(&Waiting) -> bool) {
    let counted: Vec<_> = by_id.iter().filter(|(_, waiting)| counts(waiting)).collect();
    if counted.len() >= limit
        && let Some((&oldest, _)) = counted.into_iter().min_by_key(|(_, waiting)| waiting.since)
    {
        by_id.remove(&oldest);
    }
}
