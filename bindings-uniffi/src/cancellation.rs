//! [`Cancellation`]: cancels a call from Kotlin or Swift. Dropping the future does not work: Swift
//! keeps the call of a cancelled task, and when Kotlin drops a call, UniFFI (as of 0.32) leaks its
//! result, such as an open node.

use std::future::Future;
use std::sync::Arc;

use tokio::sync::Notify;

use crate::operation::Result;

/// Ends one opening, which then closes again what it has begun to open, or one read. (Every other
/// call detaches, so there is nothing to tell it.)
#[derive(Default, uniffi::Object)]
pub struct Cancellation {
    cancelled: Notify,
}

#[uniffi::export]
impl Cancellation {
    /// For one call.
    #[uniffi::constructor]
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Cancels; before the call begins, too.
    pub fn cancel(&self) {
        // Kept until it is waited for.
        self.cancelled.notify_one();
    }
}

impl Cancellation {
    /// Drops `call` where it is cancelled before it has ended.
    pub(crate) async fn unless<T>(
        &self,
        call: impl Future<Output = Result<T>>,
    ) -> Result<Option<T>> {
        tokio::select! {
            biased;
            outcome = call => outcome.map(Some),
            () = self.cancelled.notified() => Ok(None),
        }
    }
}
