//! [`StatusCache`]: a client's copy of the owner's status and metrics.

use std::sync::atomic::AtomicBool;

use quorumlite_base::error::Result;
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
}
