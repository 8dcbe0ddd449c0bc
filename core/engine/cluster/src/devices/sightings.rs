//! [`SightingLog`]: notes the polls of devices in memory, and has them logged in batches.
//!
//! The latest poll of a device is kept until it is logged, so the record of a device that has left
//! becomes exact. [`quorumlite_system::sightings`] decides when that may happen.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use quorumlite_base::token::{Device, is_valid_label};
use quorumlite_system::proto::{NamedSighting, Sighting, Sightings};
use quorumlite_system::sightings::{Verdict, judge};
use quorumlite_system::{Action, SIGHTINGS_FEATURE_VERSION};
use tokio::sync::Notify;

use crate::replica::Replica;
use crate::routing::Caller;
use crate::writes::Writes;

/// The pause before each batch. Most devices that have just connected catch up meanwhile.
const BATCH_PAUSE: Duration = Duration::from_secs(2);
/// Keeps an entry below 256 KiB.
const MAX_BATCH: usize = 1000;
const LOG_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct SightingLog {
    replica: Arc<Replica>,
    writes: Arc<Writes>,
    /// By the name of the token.
    unlogged: Mutex<BTreeMap<String, Sighting>>,
    noted: Notify,
}

impl SightingLog {
    pub(crate) fn new(replica: &Arc<Replica>, writes: &Arc<Writes>) -> SightingLog {
        SightingLog {
            replica: replica.clone(),
            writes: writes.clone(),
            unlogged: Mutex::default(),
            noted: Notify::new(),
        }
    }

    /// Notes a poll under the name with which `device` has authenticated. A `label` that `open`
    /// would refuse counts as none.
    pub(crate) fn note(&self, device: &Device, lag: u64, label: Option<String>) {
        let label = label.filter(|label| is_valid_label(label));
        let sighting = Sighting { seen_us: self.replica.consensus.log_time_us(), lag, label };
        self.unlogged.lock().insert(device.name.clone(), sighting);
        self.noted.notify_one();
    }

    /// Logs the sightings as they become due. Without any, it sets no timer.
    pub(crate) async fn run(&self) -> Infallible {
        loop {
            while self.unlogged.lock().is_empty() {
                self.noted.notified().await;
            }
            env::sleep(env::coalesced_delay(BATCH_PAUSE)).await;
            let devices = self.due();
            let feature_version =
                self.replica.consensus.system_database().applied().feature_version();
            if devices.is_empty() || feature_version < SIGHTINGS_FEATURE_VERSION {
                continue;
            }
            let action = Action::RecordSightings(Sightings { devices });
            let deadline = env::now() + LOG_TIMEOUT;
            if let Err(error) = self.writes.command(action, Caller::default(), deadline).await {
                tracing::debug!(%error, "the polls of devices were not logged");
            }
        }
    }

    /// Returns the next batch, and forgets the obsolete sightings. One that was sent stays until
    /// this member has applied it, so it is sent again after any failure.
    fn due(&self) -> Vec<NamedSighting> {
        let consensus = &self.replica.consensus;
        let now_us = consensus.log_time_us();
        let tokens = consensus.system_database().watch_tokens();
        let tokens = tokens.borrow();
        let mut due = Vec::new();
        self.unlogged.lock().retain(|name, sighting| {
            let verdict = judge(&tokens, name, sighting, now_us);
            if verdict == Verdict::Due && due.len() < MAX_BATCH {
                due.push(NamedSighting { name: name.clone(), sighting: Some(sighting.clone()) });
            }
            verdict != Verdict::Obsolete
        });
        due
    }
}
