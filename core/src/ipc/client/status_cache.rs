//! [`StatusCache`]: a client's copy of the owner's status and metrics.

use std::sync::atomic::AtomicBool;

use quorumlite_base::error::Result;
use quorumlite_base::metrics::with_not_serving;
use quorumlite_base::status::Status;
use quorumlite_base::sync::Mutex;

use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::unexpected;

/// The owner's last answers.
#[derive(Default)]
pub(crate) struct StatusCache {
    pub(super) status: Mutex<Option<Status>>,
    pub(super) metrics: Mutex<String>,
    pub(super) is_refreshing: AtomicBool,
}

impl StatusCache {
    pub(super) fn store(&self, answer: Option<Body>) -> Result<()> {
        match answer {
            Some(Body::Records(records)) => {
                let status = records.parse::<Status>()?.pop().ok_or_else(unexpected)?;
                *self.status.lock() = Some(status);
            }
            Some(Body::Text(metrics)) => *self.metrics.lock() = metrics,
            _ => return Err(unexpected()),
        }
        Ok(())
    }

    /// Records that the owner has not answered, until its next answers.
    pub(super) fn set_not_serving(&self, reason: &str) {
        if let Some(status) = &mut *self.status.lock() {
            status.set_not_serving(reason.to_owned());
        }
        let mut metrics = self.metrics.lock();
        *metrics = with_not_serving(&metrics);
    }
}
