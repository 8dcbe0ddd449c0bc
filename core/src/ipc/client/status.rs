//! A client's status and metrics. Their methods are synchronous, so they wait only briefly for the
//! owner, and otherwise return its last answer.

use std::sync::atomic::Ordering;

use quorumlite_base::error::Result;
use quorumlite_base::metrics::with_not_serving;
use quorumlite_base::status::Status;

use super::RemoteNode;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::{Empty, unexpected};

impl RemoteNode {
    /// Fills the cache. It must succeed once before the application gets the handle.
    pub(crate) async fn refresh_status(&self) -> Result<()> {
        for call in [Call::Status(Empty {}), Call::Metrics(Empty {})] {
            self.status_cache().store(self.ask(call.into(), None).await?)?;
        }
        Ok(())
    }

    pub(crate) fn status(&self) -> Result<Status> {
        self.update_cache(Call::Status(Empty {}))?;
        let mut status = self.status_cache().status.lock().clone().ok_or_else(unexpected)?;
        if self.last_link().has_ended() {
            let pid = status.owner_pid;
            status.set_not_serving(format!(
                "process {pid} no longer runs the node, and none has taken over yet"
            ));
        }
        Ok(status)
    }

    pub(crate) fn metrics_text(&self) -> Result<String> {
        self.update_cache(Call::Metrics(Empty {}))?;
        let metrics = self.status_cache().metrics.lock().clone();
        Ok(if self.last_link().has_ended() { with_not_serving(&metrics) } else { metrics })
    }

    /// Stores the answer to `call`. If there is none in time, refreshes in the background.
    fn update_cache(&self, call: Call) -> Result<()> {
        self.handle().check_open()?;
        let cache = self.status_cache();
        let reply = self.last_link().call_blocking(&call.into());
        let is_fresh = reply.is_some_and(|reply| cache.store(reply.body).is_ok());
        if is_fresh || cache.is_refreshing.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        let node = self.clone();
        self.handle().runtime.spawn(async move {
            let refreshed = node.refresh_status().await;
            let cache = node.status_cache();
            if let Err(error) = refreshed {
                cache.set_not_serving(error.message());
            }
            cache.is_refreshing.store(false, Ordering::Release);
        });
        Ok(())
    }
}
