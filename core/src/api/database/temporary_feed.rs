//! [`TemporaryFeed`]: a feed of the command line tool, which the owner drops if the tool is killed.
//! This is not a stable interface.

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::error::Result;
use quorumlite_base::random::random_u64;

use super::Database;
use crate::ipc::client::RemoteObject;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::request;

/// The name of a feed that the caller creates and drops. If another process owns the node, it also
/// drops the feed when this guard is dropped or this process exits.
#[doc(hidden)]
pub struct TemporaryFeed {
    /// A random name.
    pub name: String,
    _stop: CancelOnDrop,
}

impl Database {
    /// Registers the name of a temporary feed with the owner, and with each of its successors.
    #[doc(hidden)]
    pub fn temporary_feed(&self) -> impl Future<Output = Result<TemporaryFeed>> + Send {
        boxed(async move {
            let name = format!("changes-{:016x}", random_u64()?);
            let stop = Cancel::child([self.backend.closing()]);
            if let Some(node) = self.backend.client() {
                let full_name =
                    quorumlite_system::feeds::full_name(&self.backend.sql().database, &name)?;
                let register = request::Body::from(Call::TemporaryFeed(full_name));
                let first = node.create_object(register.clone()).await?;
                node.keep_object(register, Some(first), stop.clone(), hold);
            }
            Ok(TemporaryFeed { name, _stop: stop.on_drop() })
        })
    }
}

async fn hold(object: RemoteObject) {
    object.link.ended().await;
}
