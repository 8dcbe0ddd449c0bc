//! [`Supervisors`]: what the `quorumlite run` processes of this node have recently reported.
//!
//! Ping responses pass it on. The leader uses the fences to release the lock of a supervisor that
//! is gone (`health/fenced_locks.rs`), and `status()` shows the rest.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use quorumlite_system::Fence;

use crate::proto;

/// A supervisor that has been silent for this long no longer counts.
const REPORT_LIFETIME: Duration = Duration::from_secs(2);

/// What a supervisor is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// It runs no command now.
    Standby,
    /// It runs its command without a lock, as other machines do too.
    Unfenced,
    /// It holds the lock with this fence.
    Fenced(Fence),
}

/// When each activity was last reported. A node may have several supervisors.
#[derive(Default)]
pub struct Supervisors(Mutex<BTreeMap<Activity, Instant>>);

impl Supervisors {
    /// Records a report. A supervisor must repeat it at least once a second.
    pub fn report(&self, activity: Activity) {
        let mut reports = self.0.lock();
        reports.retain(|_, at| env::since(*at) < REPORT_LIFETIME);
        // A supervisor that has stopped its command must not appear to run it for another moment.
        reports.remove(&Activity::Unfenced);
        reports.insert(activity, env::now());
    }

    /// Adds the current reports to a ping response.
    pub(crate) fn add_to(&self, mut pong: proto::PingResponse) -> proto::PingResponse {
        for (activity, reported) in self.0.lock().iter() {
            if env::since(*reported) >= REPORT_LIFETIME {
                continue;
            }
            pong.has_supervisor = true;
            match activity {
                Activity::Standby => {}
                Activity::Unfenced => pong.runs_unfenced = true,
                Activity::Fenced(fence) => pong.fences.push(*fence),
            }
        }
        pong
    }
}

/// `Member::application` for a member that has sent `pong`, unless it holds the active lock.
pub(crate) fn application(pong: &proto::PingResponse) -> Option<&'static str> {
    pong.has_supervisor.then_some(if pong.runs_unfenced { "active" } else { "standby" })
}
